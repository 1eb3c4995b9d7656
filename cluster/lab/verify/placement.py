"""Checks that a pod is bound only once and that no node is overcommitted."""

from __future__ import annotations

from collections.abc import Iterator

from cluster.lab.verify.history import Change, History, is_over
from cluster.machinery import loans
from cluster.machinery.meta import Object
from cluster.machinery.pod_amounts import Amounts
from cluster.scheduler.model.requests import amounts, pod_requests


class Placement:
    """Checks pod bindings and node capacity.

    Only pods that a scheduler bound are counted, because the kubelet rejects other pods that do not
    fit.
    """

    def __init__(self) -> None:
        self._bound: dict[str, dict[str, Amounts]] = {}
        """By node and pod UID: the pod's requests when it was bound."""
        self.bindings = 0

    def taken(self, node: str, resource: str) -> int:
        return sum(each.get(resource, 0) for each in self._bound.get(node, {}).values())

    def check(self, change: Change, history: History) -> Iterator[str]:
        if change.kind != "Pod":
            return
        before, after = _node(change.old), _node(change.new)
        uid = change.obj["metadata"]["uid"]
        if before and change.new is not None and after != before:
            yield f"{change.key}: spec.nodeName changed from {before!r} to {after!r}"
        if before and (change.new is None or is_over(change.new)):
            self._bound.get(before, {}).pop(uid, None)
        elif after and change.old is not None and not before and change.new is not None:
            self.bindings += 1
            self._bound.setdefault(after, {})[uid] = loans.uncovered(
                change.new, pod_requests(change.new)
            )
            yield from self._overcommitted(change, after, history)

    def _overcommitted(self, change: Change, name: str, history: History) -> Iterator[str]:
        node = history.objects.get(f"nodes/{name}") or {}
        has = amounts((node.get("status") or {}).get("allocatable"))
        for resource, amount in has.items():
            if (taken := self.taken(name, resource)) > amount:
                yield (
                    f"{name} is overcommitted after binding {change.key}: "
                    f"{taken} {resource} requested, {amount} allocatable"
                )


def _node(pod: Object | None) -> str:
    return str(((pod or {}).get("spec") or {}).get("nodeName") or "")
