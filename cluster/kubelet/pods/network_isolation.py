"""Delays a pod's containers until the node enforces the pod's NetworkPolicies."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence

from actors.seams.clock import Clock
from cluster.engine.interface.containers import Container
from cluster.kubelet.pods import static_pods
from cluster.kubelet.pods.sandbox import Sandboxes
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.netfilter import policy_gate
from cluster.netfilter.policy_gate import Enforcer, NotIsolated, PoliciesUnknown, Sandbox

log = logging.getLogger(__name__)

_ENFORCER_TIMEOUT_S = 10.0
_POLL_S = 0.05


class NetworkIsolation:
    """The kubelet's side of a `PolicyGate`. `find_pod` looks up a pod by its UID."""

    def __init__(
        self,
        table: str,
        clock: Clock,
        sandboxes: Sandboxes,
        find_pod: Callable[[str], Object | None],
        *,
        chooses_addresses: bool,
    ) -> None:
        self.chooses_addresses = chooses_addresses
        """Whether the kubelet chooses the pods' addresses. Otherwise, CNI plugins do."""
        self._clock = clock
        self._sandboxes = sandboxes
        self._find_pod = find_pod
        self._gate = policy_gate.for_table(table)
        self._gate.sandboxes = self._list_sandboxes
        sandboxes.on_address_freed = self._notify_enforcer

    async def wait(self, pod: Object, ips: Sequence[str], containers: Sequence[Container]) -> str:
        """Wait until the pod may start another container, and return a warning or "".

        Raises NotIsolated.
        """
        if pod["spec"].get("hostNetwork"):
            return ""
        uid = pod["metadata"]["uid"]
        sandbox = Sandbox(uid, tuple(ips), self._find_pod(uid) or pod)
        is_running = any(each.running for each in containers)
        enforcer = await self._wait_for_enforcer()
        try:
            await enforcer.isolate(sandbox, has_started=bool(containers), is_running=is_running)
        except PoliciesUnknown as error:
            # Only the node's administrator creates static pods, which must run without the API.
            if not static_pods.is_static(pod):
                raise
            log.warning("starting static pod %s without its policies: %s", meta.key(pod), error)
            return f"The static pod starts before its NetworkPolicies apply: {error}"
        return ""

    async def _wait_for_enforcer(self) -> Enforcer:
        """Return the enforcer, which starts after the kubelet because it needs the sandboxes."""
        deadline_s = self._clock.now() + _ENFORCER_TIMEOUT_S
        while self._gate.enforcer is None:
            if self._clock.now() > deadline_s:
                raise NotIsolated("the node's policy enforcer is not running")
            await self._clock.sleep(_POLL_S)
        return self._gate.enforcer

    def _list_sandboxes(self) -> list[Sandbox]:
        in_use = self._sandboxes.addresses_in_use(with_reserved=self.chooses_addresses)
        return [Sandbox(uid, addresses, self._find_pod(uid)) for uid, addresses in in_use.items()]

    def _notify_enforcer(self) -> None:
        if self._gate.enforcer is not None:
            self._gate.enforcer.sandboxes_changed()
