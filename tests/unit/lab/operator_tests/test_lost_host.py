"""A run is repeated as soon as a host is lost, although Ray still waits for its task."""

from unittest.mock import Mock

import pytest

from actors.hosts import ray_connection, ray_shipping, ray_tasks
from actors.placement import Machine


def test_a_task_that_hangs_on_a_lost_host_is_repeated(monkeypatch: pytest.MonkeyPatch) -> None:
    hosts, warnings = [Machine(f"10.0.0.{n}", "", str(n), {}) for n in (1, 2)], []
    ray = Mock(get=str, wait=lambda calls, timeout: ({*calls} - {"hangs"}, []))
    ray.remote().options().remote.side_effect = ["hangs", "repeated"]
    monkeypatch.setattr(ray_tasks, "ray", ray)
    monkeypatch.setattr(ray_shipping, "options_for_any", lambda _: {})
    monkeypatch.setattr(ray_connection, "machines", Mock(side_effect=[hosts, hosts[:1], hosts[:1]]))
    assert ray_tasks.TaskPool(1, warnings.append).call(str, timeout_s=60) == "repeated"
    assert len(warnings) == 1
