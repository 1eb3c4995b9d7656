"""The contract between a node's kubelet and its NetworkPolicy enforcer.

Kubernetes requires that a pod is isolated before any of its containers starts. The API cannot
provide that order: it learns a pod's address late, and forgets a force-deleted pod that still runs.
The two components share a process, so the kubelet calls the enforcer, as it would a CNI plugin.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Protocol
from weakref import WeakValueDictionary

from cluster.machinery.meta import Object


class NotIsolated(Exception):
    """A pod's NetworkPolicies are not in effect, so its containers must not start."""


class PoliciesUnknown(NotIsolated):
    """The current NetworkPolicies could not be read from the API server."""


@dataclass(frozen=True)
class Sandbox:
    """A pod's network on this node."""

    uid: str
    addresses: tuple[str, ...]
    pod: Object | None
    """None if a restarted kubelet has found the sandbox, but not its pod."""


class Enforcer(Protocol):
    async def isolate(self, sandbox: Sandbox, *, has_started: bool, is_running: bool) -> None:
        """Wait until the pod's policies are in effect. Raises NotIsolated.

        The flags say whether any of the pod's containers has ever started, and whether any runs.
        """
        ...

    def sandboxes_changed(self) -> None:
        """Schedule an update of the rules."""
        ...


class PolicyGate:
    """The kubelet sets `sandboxes`, and the enforcer sets `enforcer` while it runs."""

    def __init__(self) -> None:
        self.sandboxes: Callable[[], Sequence[Sandbox]] = tuple
        self.enforcer: Enforcer | None = None


_GATES: WeakValueDictionary[str, PolicyGate] = WeakValueDictionary()


def for_table(table: str) -> PolicyGate:
    """Return the gate of the node whose policies are in this nftables table."""
    return _GATES.setdefault(table, PolicyGate())
