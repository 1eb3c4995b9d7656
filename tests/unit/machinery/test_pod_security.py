"""Pod Security Standards by version."""

from __future__ import annotations

from typing import Any

import pytest

from cluster.machinery.podsecurity.evaluation import violations
from cluster.machinery.podsecurity.policy import Level

GOOD: dict[str, Any] = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "seccompProfile": {"type": "RuntimeDefault"},
}


@pytest.mark.parametrize(
    ("version", "host_users", "level", "words"),
    [
        (34, False, "restricted", ("procMount", "runAsNonRoot != true", "runAsUser=0")),
        (35, False, "restricted", ("procMount",)),
        (35, True, "restricted", ("procMount", "runAsNonRoot != true", "runAsUser=0")),
        (34, False, "baseline", ("procMount",)),
        (35, False, "baseline", ()),
    ],
)
def test_a_user_namespace_pod_may_run_as_root_since_1_35(
    version: int, host_users: bool, level: str, words: tuple[str, ...]
) -> None:
    context = GOOD | {"runAsUser": 0, "procMount": "Unmasked"}
    spec = {"hostUsers": host_users, "containers": [{"name": "c", "securityContext": context}]}
    found = violations({}, spec, Level(level, (1, version)))
    assert found.count("(") == len(words)
    assert all(f"{word} (" in found for word in words)
