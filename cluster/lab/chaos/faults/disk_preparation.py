"""Finds the volumes that an experiment's disk faults would miss, and has them prepared."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import dataclass, replace

from actors.errors import ActorError
from actors.injection import Injection
from cluster.client import Client
from cluster.lab.chaos.faults.components import Components
from cluster.lab.chaos.faults.selection import Selection
from cluster.lab.chaos.spec.experiment import Experiment, Fault
from cluster.machinery import disk_faults, fault_reasons, meta
from cluster.machinery.meta import Object

READY_S, POLL_S = 300.0, 0.5


@dataclass(frozen=True)
class Unprepared:
    """A possible target of a fault, with a volume that the fault would miss."""

    fault: Fault
    pod: Object
    problem: str

    @property
    def node(self) -> str:
        return str(self.pod["spec"]["nodeName"])

    @property
    def warning(self) -> str:
        remedy = disk_faults.POWER_REMEDY if self.fault.action == "PowerOff" else disk_faults.REMEDY
        return f"{self.problem}; {remedy}"


async def find(experiment: Experiment, components: Components, client: Client) -> list[Unprepared]:
    """Ask the kubelets about each possible target. Raises ApiError and ClientError."""
    unprepared = []
    for fault in experiment.faults:
        for pod in await _affected_pods(experiment, fault, Selection(components, client), client):
            request = replace(_request("check-volumes", fault, pod), dry_run=True)
            try:
                await components.inject(pod["spec"].get("nodeName", ""), request)
            except ActorError as error:  # The fault's own dry run reports other problems.
                if error.failure_reason == fault_reasons.NOT_PREPARED:
                    unprepared.append(Unprepared(fault, pod, str(error)))
    return unprepared


async def _affected_pods(
    experiment: Experiment, fault: Fault, selection: Selection, client: Client
) -> list[Object]:
    if not fault.needs_prepared_volumes:
        return []
    if selector := fault.target.pods:  # A pod's role may change before the fault starts.
        target = replace(fault.target, pods=replace(selector, where=None))
        return [*(await selection.pods(target)).values()]
    if not (experiment.checks or experiment.workloads):  # No application is judged.
        return []
    pods = []
    for node in await selection.components(fault.target):
        fields = f"spec.nodeName={node},status.phase=Running"
        pods += (await client.list("pods", field_selector=fields))["items"]
    return [pod for pod in pods if disk_faults.written_claims(pod)]


def _request(name: str, fault: Fault, pod: Object) -> Injection:
    identity = {key: pod["metadata"][key] for key in ("namespace", "name", "uid")}
    selector = fault.target.pods
    containers = [*selector.containers] if selector else []
    return Injection(name, {**fault.settings, "pod": identity, "containers": containers})


async def prepare(unprepared: Sequence[Unprepared], components: Components, client: Client) -> None:
    """Restart one pod at a time with prepared volumes, and wait until the pod is ready again.

    Raises ActorError, ApiError and ClientError.
    """
    for each in {each.problem: each for each in unprepared}.values():
        await components.inject(each.node, _request("prepare-volumes", each.fault, each.pod))
        where = meta.name(each.pod), meta.namespace(each.pod)
        try:
            async with asyncio.timeout(READY_S):
                while not _has_restarted(await client.get("pods", *where), each.pod):  # noqa: ASYNC110
                    await asyncio.sleep(POLL_S)
        except TimeoutError:
            text = f"pod {meta.key(each.pod)} is not ready {READY_S:g} s after its restart"
            raise ActorError(f"{text}; see `kubectl describe pod`") from None


def _has_restarted(pod: Object, before: Object) -> bool:
    old = {each.get("containerID") for each in before["status"].get("containerStatuses", ())}
    statuses = pod["status"].get("containerStatuses", ())
    return all(each["ready"] and each.get("containerID") not in old for each in statuses)
