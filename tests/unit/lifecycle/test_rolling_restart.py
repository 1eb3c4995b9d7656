from __future__ import annotations

from typing import Any

import pytest

from cluster.lifecycle import rolling_restart, startup
from cluster.lifecycle.deadline import Deadline
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import NotReady


@pytest.mark.usefixtures("home")
@pytest.mark.parametrize(
    ("components", "status"),
    [
        ({"store-0": {"ready": False, "phase": "running", "detail": "no leader"}}, "no leader"),
        ({}, "the supervisor does not respond"),
    ],
)
def test_a_timeout_does_not_blame_a_component_for_the_time_of_earlier_steps(
    monkeypatch: pytest.MonkeyPatch, components: dict[str, Any], status: str
) -> None:
    deadline = Deadline(300)
    monkeypatch.setattr(deadline, "left_s", lambda: 0.0)
    monkeypatch.setattr(startup, "components", lambda _directory: components)
    with pytest.raises(NotReady, match=f"after waiting 0 s for store-0: {status}$") as raised:
        rolling_restart.wait_for(clusters.create("one"), "store-0", deadline)
    assert "raykube logs store-0 --name one" in raised.value.hint
