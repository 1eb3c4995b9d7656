"""An API server with a scheduler. The session replaces the kubelets and the volume controller."""

from __future__ import annotations

import re
from abc import ABC, abstractmethod
from pathlib import Path

from fuzz.scheduler.objects import DRIVER, NAMESPACE, manifest
from fuzz.scheduler.recording import ScoreTable, Step, format_scores

from cluster.client import Client
from cluster.machinery import claim_devices, meta
from cluster.machinery.codec import yaml_codec
from cluster.machinery.meta import Object
from cluster.scheduler.devices.inventory import CLAIMS as DEVICE_CLAIMS
from cluster.scheduler.plugins.claims import (
    BIND_COMPLETED,
    CLAIMS,
    SELECTED_NODE,
    VOLUMES,
    marks_of,
)

CONFIGURATION, _FIXTURES = (
    yaml_codec.decode(Path(__file__).with_name(name).read_bytes())
    for name in ("configuration.yaml", "fixtures.yaml")
)


class Session(ABC):
    def __init__(self, client: Client) -> None:
        self.client = client
        self.steps: list[Step] = []
        self.pods: dict[str, Object] = {}
        """The scenario's pods by name, as of the last `settle`."""
        self.scores: dict[str, ScoreTable] = {}
        """The scores of each pod's last attempt in the current step."""
        self.created: dict[str, dict[str, Object]] = {}
        """The scenario's objects by resource and name."""
        self._states: dict[str, str] = {}

    @abstractmethod
    async def wait_until_idle(self) -> None:
        """Wait until the scheduler has handled all changes, calling `bind_volumes` meanwhile."""

    @abstractmethod
    async def wait_for_attempt(self) -> None:
        """Wait until the scheduler has tried the new pod, although its writes may be refused."""

    @abstractmethod
    async def restart_scheduler(self) -> None: ...

    @abstractmethod
    def report_parked(self, pod: str) -> None:
        """Handle a pod that the scheduler did not retry although it had become feasible."""

    def before_write(self, verb: str, resource: str, name: str) -> None:  # noqa: B027
        """Observe a write of the scenario."""

    async def install_fixtures(self) -> None:
        for resource, objects in _FIXTURES.items():
            for obj in objects:
                if not await self.client.find(resource, meta.name(obj), meta.namespace(obj)):
                    await self.client.create(resource, obj)

    async def create(self, resource: str, obj: Object, status: Object | None = None) -> None:
        self.before_write("create", resource, meta.name(obj))
        await self.client.create(resource, obj)
        self.created.setdefault(resource, {})[meta.name(obj)] = obj
        if status:
            await self.patch(resource, meta.name(obj), {"status": status})

    async def patch(self, resource: str, name: str, patch: Object) -> None:
        namespace = meta.namespace(self.created[resource][name])
        subresource = "status" if "status" in patch else ""
        self.before_write("patch", resource, name)
        await self.client.patch(resource, name, patch, namespace, subresource=subresource)

    async def delete(self, resource: str, name: str) -> None:
        if resource in (CLAIMS, VOLUMES, DEVICE_CLAIMS):
            await self.patch(resource, name, {"metadata": {"finalizers": None}})
        namespace = meta.namespace(self.created[resource].pop(name))
        self.before_write("delete", resource, name)
        await self.client.delete(resource, name, namespace, grace_period_s=0)

    async def _list(self, resource: str) -> list[Object]:
        if resource not in self.created:
            return []
        objects = (await self.client.list(resource))["items"]
        return [obj for obj in objects if meta.name(obj) in self.created[resource]]

    async def bind_volumes(self) -> None:
        """Complete the bindings and provisioning that the scheduler has requested."""
        references = {
            meta.name(v): v["spec"].get("claimRef", {}) for v in await self._list(VOLUMES)
        }
        chosen = {reference.get("uid"): name for name, reference in references.items()}
        for claim in await self._list(CLAIMS):
            name, uid = meta.name(claim), claim["metadata"]["uid"]
            if uid not in chosen and SELECTED_NODE in marks_of(claim):
                chosen[uid] = f"for-{name}"
                spec = {
                    "capacity": claim["spec"]["resources"]["requests"],
                    "accessModes": claim["spec"]["accessModes"],
                    "csi": {"driver": DRIVER, "volumeHandle": name},
                    "claimRef": {"namespace": NAMESPACE, "name": name, "uid": uid},
                }
                await self.create(VOLUMES, manifest("v1/PersistentVolume", chosen[uid], spec=spec))
            if uid in chosen and not claim["spec"].get("volumeName"):
                await self.bind_claim(name, chosen[uid])

    async def bind_claim(self, claim: str, volume: str) -> None:
        metadata = {"annotations": {BIND_COMPLETED: "yes"}}
        await self.patch(CLAIMS, claim, {"metadata": metadata, "spec": {"volumeName": volume}})

    async def settle(self) -> None:
        await self.wait_until_idle()
        self.pods = {meta.name(pod): pod for pod in await self._list("pods")}

    async def record(self, action: str, new_pod: str = "") -> None:
        """Record the settled state as a step, and start the pods that were bound."""
        states = {name: state_of(pod) for name, pod in self.pods.items()}
        for claim in await self._list(CLAIMS):
            states[meta.name(claim)] = claim["spec"].get("volumeName", "")
        for claim in await self._list(DEVICE_CLAIMS):
            devices = (f"{r['pool']}/{r['device']}" for r in claim_devices.results(claim))
            states[meta.name(claim)] = " ".join(devices)
        changes = {
            n: state for n, state in sorted(states.items()) if state != self._states.get(n, "")
        }
        if states.get(new_pod) == "pending":  # The messages of older pods depend on retries.
            changes[new_pod] = f"pending: {_message(self.pods[new_pod])}"
        scores = {pod: format_scores(table) for pod, table in sorted(self.scores.items())}
        self.steps.append(Step(action, changes, scores))
        self._states = states
        self.scores.clear()
        for name, pod in self.pods.items():
            if pod["spec"].get("nodeName") and "startTime" not in pod["status"]:
                # Distinct start times, in another order than creation, leave preemption no ties.
                start = meta.format_time(1e9 + int(name[1:]) * 37 % 101)
                await self.patch("pods", name, {"status": {"startTime": start}})


def state_of(pod: Object) -> str:
    if node := pod["spec"].get("nodeName"):
        if not pod["metadata"].get("deletionTimestamp"):
            return f"bound {node}"
        return "preempted" if meta.condition(pod, "DisruptionTarget") else "terminating"
    node = pod["status"].get("nominatedNodeName")
    return f"nominated {node}" if node else "pending"


def _message(pod: Object) -> str:
    """Return a pod's scheduling message without the parts that differences.md lists."""
    message = (meta.condition(pod, "PodScheduled") or {})["message"]
    message = re.sub(r"(no new claims to deallocate|still not schedulable), ", "", message)
    if not re.match(r"0/\d+ nodes are available: \d", message):
        message = message.partition(". ")[0]  # A PreFilter plugin refused the pod.
    return re.sub(
        r"0/\d+ nodes are available: |node\(s\) | for (scheduling|incoming pod)", "", message
    )
