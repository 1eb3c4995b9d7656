"""Tracks exclusive CPU assignments by pod and container, in `DATA/cpus.json`.

Containers of Guaranteed pods with integer CPU requests get exclusive CPUs and no quota. All other
containers share the remaining CPUs.
"""

from __future__ import annotations

import os
from dataclasses import replace

from actors import state_files
from cluster.engine import records
from cluster.engine.interface.containers import Resources
from cluster.kubelet.cpus import allocation
from cluster.kubelet.cpus.allocation import Topology
from cluster.kubelet.cpus.settings import STRICT, WHOLE_CORES, CpuSettings
from cluster.kubelet.pods import pod_worker
from cluster.machinery import qos, quantity
from cluster.machinery.meta import Object

Refusal = tuple[str, str]

FILE = "cpus.json"
_PLACES = "/sys/devices/system/cpu"


def topology(folder: str = _PLACES) -> Topology:
    """Read the topology of the CPUs that this process may use. Raises OSError."""

    def number(processor: int, name: str) -> int:
        path = os.path.join(folder, f"cpu{processor}", "topology", name)
        with open(path, encoding="utf-8") as file:
            return int(file.read())

    usable = sorted(os.sched_getaffinity(0))
    return {n: (number(n, "physical_package_id"), number(n, "core_id")) for n in usable}


class CpuManager:
    """Assigns exclusive CPUs to containers.

    Switching the policy from `static` to `none` releases all assignments. `reserved` is the number
    of CPUs that are never assigned. It is ignored if the settings list specific reserved CPUs.
    """

    def __init__(
        self, data_dir: str, places: Topology, settings: CpuSettings, reserved: int
    ) -> None:
        """Load the saved assignments. Raises ValueError if no CPU is left for pods."""
        self._folder, self._places, self._settings = data_dir, places, settings
        self._is_static = settings.policy == "static"
        named = allocation.parse(settings.reserved)
        self.reserved = named or allocation.take(places, places.keys(), reserved) or frozenset()
        if not self.reserved < places.keys():
            raise ValueError(f"CPUs {allocation.write(places)}: none is left for pods")
        known = (records.read_json(data_dir, FILE) or {}) if self._is_static else {}
        self._given: dict[str, dict[str, frozenset[int]]] = {
            uid: {name: frozenset(each) for name, each in found.items()}
            for uid, found in known.items()
        }

    @property
    def allocatable(self) -> frozenset[int]:
        return frozenset(self._places.keys() - self.reserved)

    @property
    def shared(self) -> frozenset[int]:
        """The CPUs that are shared by all containers without exclusive CPUs."""
        kept = self.reserved if self._settings.has(STRICT) else frozenset()
        found = self._places.keys() - self._taken() - kept
        return frozenset(found) or self.reserved

    def _taken(self) -> frozenset[int]:
        return frozenset(
            number for found in self._given.values() for each in found.values() for number in each
        )

    def of(self, uid: str, name: str) -> frozenset[int]:
        """Return a container's exclusive CPUs, if it has any."""
        return self._given.get(uid, {}).get(name, frozenset())

    def has_own(self, uid: str) -> bool:
        return bool(self._given.get(uid))

    def would_assign(self, pod: Object) -> bool:
        """Whether a pod qualifies for exclusive CPUs on this node."""
        return self._is_static and any(_wanting(pod))

    def refusal(self, pod: Object) -> Refusal | None:
        """Assign exclusive CPUs to a new pod, or return why that is impossible."""
        uid = pod["metadata"]["uid"]
        if uid in self._given or not self._is_static:
            return None
        found: dict[str, frozenset[int]] = {}
        for container, count in _wanting(pod):
            mine = frozenset(number for each in found.values() for number in each)
            again = mine if _is_step(pod, container) else frozenset()
            free, more = self.allocatable - self._taken() - mine, max(0, count - len(again))
            if refusal := self._misfit(count, more, free):
                return refusal
            reused = allocation.take(self._places, again, count - more) or frozenset()
            found[container["name"]] = reused | (
                allocation.take(self._places, free, more) or reused
            )
        if found:
            self._given[uid] = found
            self._keep()
        return None

    def _misfit(self, count: int, more: int, free: frozenset[int]) -> Refusal | None:
        """Return why a request for `count` exclusive CPUs cannot be met, or None if it can.

        `more` is the number of those CPUs that cannot be reused from the pod's other containers.
        """
        threads, has = allocation.threads_per_core(self._places), len(free)
        if self._settings.has(WHOLE_CORES):
            text = f"requested {count} cpus not multiple cpus per core = {threads}"
            if count % threads:
                return "SMTAlignmentError", f"SMT Alignment Error: {text}"
            has = allocation.whole_cores(self._places, free)
        if more > has:
            text = f"not enough cpus available to satisfy request: requested={count}"
            text = f"Allocate failed due to {text}, available={has}, which is unexpected"
            return "UnexpectedAdmissionError", text
        return None

    def take_back(self, uid: str) -> None:
        if self._given.pop(uid, None):
            self._keep()

    def _keep(self) -> None:
        told = {
            uid: {name: sorted(each) for name, each in found.items()}
            for uid, found in self._given.items()
        }
        state_files.write_disposable_json(os.path.join(self._folder, FILE), told)

    def given(self, uid: str, name: str, wanted: Resources) -> Resources:
        """Return a container's resources with its cpuset added."""
        own = self.of(uid, name)
        if own:  # A quota would only throttle it.
            return replace(wanted, cpus=allocation.write(own), cpu_limit_milli=0)
        return replace(wanted, cpus=allocation.write(self.shared))


def _wanting(pod: Object) -> list[tuple[Object, int]]:
    """Return the containers that need exclusive CPUs, each with the number that it needs.

    Init containers come last because they reuse the CPUs of the other containers.
    """
    if qos.class_of(pod["spec"]) != "Guaranteed" or pod["spec"].get("resources"):
        return []
    found = []
    containers = [*pod_worker.app_containers(pod), *pod_worker.init_containers(pod)]
    for container in sorted(containers, key=lambda each: _is_step(pod, each)):
        limits = (container.get("resources") or {}).get("limits") or {}
        milli = quantity.milli(limits.get("cpu", "0"))
        if milli and milli % 1000 == 0:
            found.append((container, milli // 1000))
    return found


def _is_step(pod: Object, container: Object) -> bool:
    return container in pod_worker.init_containers(pod) and not pod_worker.is_sidecar(container)
