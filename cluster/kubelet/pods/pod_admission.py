"""Admits or rejects each pod that is bound to this node, once, and reports rejections."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence

from cluster.client import ClientError
from cluster.kubelet.allocation import node_gpus
from cluster.kubelet.containers.security_modules import has_app_armor
from cluster.kubelet.node import Node
from cluster.kubelet.pods import admission, pod_status, pod_worker, sysctls
from cluster.kubelet.pods.admission import Refusal
from cluster.kubelet.pods.pod_runner import PodRunner
from cluster.machinery import host_ports
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

_DELETED_PODS_TIMEOUT_S = 15.0
_POLL_S = 0.05


class PodAdmission:
    """Runs the kubelet's admission checks on pods.

    `node_now` returns the last observed Node, and `others` runs additional checks.
    """

    def __init__(
        self,
        node: Node,
        node_now: Callable[[], Object],
        runners: Callable[[], Iterable[PodRunner]],
        others: Callable[[Object], Refusal | None],
    ) -> None:
        self._node, self._node_now = node, node_now
        self._runners, self._others = runners, others
        self._refused: dict[str, Refusal] = {}
        self._has_app_armor = has_app_armor()

    async def admits(self, pod: Object) -> bool:
        """Whether the pod may run here. A rejection is written to its status."""
        uid = pod["metadata"]["uid"]
        if any(runner.is_gone for runner in self._runners()) and self._may_be_exclusive(pod):
            await self._wait_for_deleted_pods()
            if any(runner.uid == uid for runner in self._runners()):
                return True  # An update of the pod has admitted it meanwhile.
        is_new = not self._node.runtime.containers(uid) and not pod_worker.is_terminal(pod)
        if is_new and uid not in self._refused:
            refusal = await self._node.devices.refusal(pod)
            refusal = refusal or self._refusal(pod, self._node_now())
            if refusal is not None and refusal[0] == admission.NODE_AFFINITY:
                refusal = self._refusal(pod, await self._latest_node())
            if refusal is None and self._node.cpus is not None:
                refusal = self._node.cpus.refusal(pod)
            if refusal is not None:
                self._node.devices.take_back(uid)
                self._refused[uid] = refusal
        if uid in self._refused and not pod["metadata"].get("deletionTimestamp"):
            self._reject(pod, *self._refused[uid])
            return False
        return True

    def _may_be_exclusive(self, pod: Object) -> bool:
        """Whether a pod may need devices, host ports or CPUs that no other pod uses."""
        has_devices = any("/" in name for name in admission.requests(pod))
        has_cpus = self._node.cpus is not None and self._node.cpus.would_assign(pod)
        return has_devices or has_cpus or any(host_ports.of_pod(pod["spec"]))

    async def _wait_for_deleted_pods(self) -> None:
        """Wait until force-deleted pods have stopped. The scheduler no longer counts them."""
        clock = self._node.seams.clock
        deadline_s = clock.now() + _DELETED_PODS_TIMEOUT_S
        deleted = {runner.uid for runner in self._runners() if runner.is_gone}
        while clock.now() < deadline_s and any(r.uid in deleted for r in self._runners()):
            await clock.sleep(_POLL_S)

    async def _latest_node(self) -> Object:
        """Fetch the Node from the API server, because the cached labels may be stale."""
        try:
            return await self._node.client.get("nodes", self._node.name)
        except (ApiError, ClientError):
            return self._node_now()

    def forget(self, uid: str) -> None:
        self._refused.pop(uid, None)

    def resize_refusal(self, pod: Object) -> Refusal | None:
        if self._node.cpus is not None and self._node.cpus.has_own(pod["metadata"]["uid"]):
            return "Infeasible", "Resize is infeasible for containers with exclusive CPUs"
        capacity = admission.amounts(self._node.allocatable)
        return admission.resize_refusal(pod, self._used(pod["metadata"]["uid"]), capacity)

    def _refusal(self, pod: Object, node: Object) -> Refusal | None:
        known = (node.get("status") or {}).get("allocatable") or {}
        own = {**self._node.allocatable, **node_gpus.alias_capacity(self._node)}
        capacity = admission.amounts({**known, **own})
        ports = (p for r in self._present() for p in host_ports.of_pod(r.pod["spec"]))
        able = unsupported_feature(
            pod,
            strict_groups=self._node.runtime.strict_groups,
            app_armor=self._has_app_armor,
            unsafe_sysctls=self._node.unsafe_sysctls,
        )
        return (
            able or admission.refusal(pod, node, capacity, self._used(), ports) or self._others(pod)
        )

    def _used(self, without: str = "") -> dict[str, int]:
        """Return the total requests of the node's pods, except the pod with the UID `without`."""
        return admission.together(r.requests for r in self._present() if r.uid != without)

    def _present(self) -> list[PodRunner]:
        """Return the runners of the pods that still exist and are not terminal."""
        runners = self._runners()
        return [r for r in runners if not r.is_gone and not pod_worker.is_terminal(r.pod)]

    def _reject(self, pod: Object, reason: str, message: str) -> None:
        if pod_worker.is_terminal(pod):
            return
        subject = {"kind": "Pod", "apiVersion": "v1"} | pod
        self._node.events.event(subject, "Warning", reason, message)
        now_s = self._node.seams.clock.wall()
        self._node.statuses.set(pod, pod_status.rejected(pod, reason, message, now_s))


# Checks whether this host and its runtime support the features that a pod requests.


def unsupported_feature(
    pod: Object,
    *,
    strict_groups: bool,
    app_armor: bool,
    unsafe_sysctls: Sequence[str] | None = None,
) -> Refusal | None:
    """Return a reason and message if the node does not support a feature of the pod, or None.

    `unsafe_sysctls` is the allowlist that is described in `sysctls.forbidden`.
    """
    spec = pod["spec"]
    shared = spec.get("securityContext") or {}
    if ((spec.get("os") or {}).get("name") or "linux") != "linux":
        text = "Failed to admit pod as the OS field doesn't match node OS"
        return "PodOSNotSupported", text
    if shared.get("supplementalGroupsPolicy") == "Strict" and not strict_groups:
        text = "SupplementalGroupsPolicy=Strict is not supported in this node"
        return "SupplementalGroupsPolicyNotSupported", text
    if forbidden := sysctls.forbidden(pod, unsafe_sysctls):
        return "SysctlForbidden", forbidden
    if _has_own_profile(spec) and not app_armor:
        return "AppArmor", "Cannot enforce AppArmor: AppArmor is not enabled on the host"
    return None


def _has_own_profile(spec: Object) -> bool:
    """Whether the pod uses a Localhost AppArmor profile, which requires AppArmor on the host."""
    containers = [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]
    contexts = ((holder.get("securityContext") or {}) for holder in (spec, *containers))
    return any((c.get("appArmorProfile") or {}).get("type") == "Localhost" for c in contexts)
