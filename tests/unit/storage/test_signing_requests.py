"""Which subresource may write which conditions of a signing request, and their timestamps."""

from __future__ import annotations

import copy
from typing import Any

from cluster.machinery.builtin import table

THEN, NOW = "2026-01-02T03:04:05Z", "2026-12-24T18:00:00Z"
NOW_S = 1_798_135_200.0
APPROVED = {"type": "Approved", "status": "True", "lastUpdateTime": THEN,
            "lastTransitionTime": THEN}  # fmt: skip


def written(subresource: str, *conditions: dict[str, Any], old: Any = ()) -> tuple[Any, list[str]]:
    """The status after such a write, and what is wrong with it."""
    before = {"metadata": {"name": "r"}, "spec": {}, "status": {"conditions": list(old)}}
    new = copy.deepcopy(before) | {"status": {"certificate": "YQ==", "conditions": [*conditions]}}
    strategy = table.STORED["certificates.k8s.io/v1/certificatesigningrequests"]
    strategy.prepare(new, before, subresource)
    strategy.stamp(new, before, NOW_S)
    found = strategy.validate_update(new, before, subresource)
    return new["status"], [str(cause) for cause in found]


def test_an_approval_accepts_any_reason_and_gets_a_timestamp() -> None:
    status, _ = written("approval", {"type": "Checked", "status": "True", "reason": "e2e"})
    times = {"lastUpdateTime": NOW, "lastTransitionTime": NOW}
    checked = {"type": "Checked", "status": "True", "reason": "e2e"}
    assert status == {"conditions": [checked | times]}


def test_a_repeated_condition_keeps_its_transition_time() -> None:
    again = {"type": "Approved", "status": "True", "message": "yes"}
    status, _ = written("approval", again, old=[APPROVED])
    assert status["conditions"][0] == again | {"lastUpdateTime": NOW, "lastTransitionTime": THEN}


def test_the_status_cannot_approve() -> None:
    changed = APPROVED | {"message": "by the signer"}
    status, wrong = written("status", changed, old=[APPROVED])
    assert status == {"certificate": "YQ==", "conditions": [APPROVED]}
    assert not [each for each in wrong if "conditions" in each]
    _, wrong = written("status", APPROVED)
    said = 'status.conditions: Forbidden: updates may not add a condition of type "Approved"'
    assert said in wrong
