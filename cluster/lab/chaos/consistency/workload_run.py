"""Runs one workload: creates its client pods, collects their history and has it checked."""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from cluster.client import Client
from cluster.lab.chaos.consistency import checker_process, manifests, results
from cluster.lab.chaos.consistency.client_pod import RETRY_S, ClientPod, WorkloadError
from cluster.lab.chaos.consistency.spec import Workload
from cluster.lab.results.claims import Claim
from cluster.lab.results.records import FaultRecord, WorkloadRecord
from cluster.lab.verify.consistency.operations import Findings, Operation
from cluster.machinery.status import ApiError

AFTER_RECOVERY_S = 1.0
CONNECT_S = 20.0
"""How long the endpoints are retried before the first fault."""


class WorkloadRun:
    """Call `prepare`, `start` and `finish`. `now` returns the time on the run's axis."""

    def __init__(self, workload: Workload, client: Client, now: Callable[[], float]) -> None:
        self.workload, self._client, self._now = workload, client, now
        self._token = secrets.token_hex(16)
        self._pods = [
            ClientPod(client, workload.namespace, workload.pod_name(number), self._token)
            for number in range(workload.pods)
        ]

    async def prepare(self, run_id: str, seed: int, labels: dict[str, str]) -> None:
        """Create the pods, and wait until every endpoint responds. Raises WorkloadError.

        The caller deletes the pods and Secrets that have `labels`.
        """
        workload, create = self.workload, self._client.create
        settings = manifests.agent_settings(workload, run_id, seed, self._token)
        try:
            files = manifests.secret(workload, settings, labels)
            files = await create("secrets", files, workload.namespace)
            for number in range(workload.pods):
                await create("pods", manifests.pod(workload, number, files), workload.namespace)
        except (ApiError, OSError) as error:
            raise WorkloadError(f"failed to create the client pods: {error}") from None
        for pod in self._pods:
            await pod.compare_clocks()
        for probe in await self._probe_until_settled(CONNECT_S, set()):
            if probe.error:
                endpoint = workload.endpoint(probe.client)
                raise WorkloadError(f"the client cannot use {endpoint}: {probe.error}")

    async def start(self) -> None:
        """Start the clients. Raises WorkloadError."""
        for pod in self._pods:
            await pod.call("start")

    async def finish(
        self, recovery_s: float, directory: Path, faults: Sequence[FaultRecord]
    ) -> tuple[WorkloadRecord, list[Claim]]:
        """Stop the clients, wait for the application, and save and judge the history."""
        workload = self.workload
        try:
            if workload.kind != "set":  # Only further operations reveal what the faults have left.
                deadline_s = time.monotonic() + recovery_s
                await self._probe_until_settled(recovery_s, set())
                await asyncio.sleep(AFTER_RECOVERY_S)
                recovery_s = deadline_s - time.monotonic()
            problems = {await pod.call("stop") for pod in self._pods}
            begun_s = time.monotonic() - self._now()
            history = [each for pod in self._pods for each in await pod.history(begun_s)]
            history.sort(key=lambda operation: operation.invoked_s)
            added = {o.arguments[1] for o in history if o.function == "add" and o.outcome == "ok"}
            probes = await self._probe_until_settled(recovery_s, added)
        except WorkloadError as error:
            unchecked = Findings(checker_process.UNCHECKED, doubts=[str(error)])
            return results.judge(workload, [], [], unchecked)
        path = directory / f"history-{workload.name}.jsonl"
        checked = history + probes if workload.kind == "set" else history
        await asyncio.to_thread(checker_process.write_history, path, checked)
        budget = workload.checker_timeout_s, workload.checker_bytes
        findings = await checker_process.check(path, workload.kind, workload.consistency, *budget)
        findings.doubts.extend(filter(None, problems))
        return await asyncio.to_thread(results.judge, workload, history, probes, findings, faults)

    async def _probe_until_settled(self, within_s: float, added: set[int]) -> list[Operation]:
        """Probe until all endpoints respond and have the elements `added`.

        A replica may lag, so elements count as lost only after all endpoints have agreed on that
        for the settling time, or at the deadline.
        """
        changed_s = time.monotonic()
        deadline_s, previous = changed_s + max(within_s, self.workload.settle_s), None
        while True:
            probes = await self._probe()
            missing = [
                None if probe.error else added and added.difference(probe.result)
                for probe in probes
            ]
            if missing != previous:
                previous, changed_s = missing, time.monotonic()
            is_agreed = all(each is not None and each == missing[0] for each in missing)
            is_settled = not missing[0] or time.monotonic() - changed_s >= self.workload.settle_s
            if (is_agreed and is_settled) or time.monotonic() > deadline_s:
                return probes
            await asyncio.sleep(RETRY_S)

    async def _probe(self) -> list[Operation]:
        function = "members" if self.workload.kind == "set" else "probe"
        probes = []
        for pod in self._pods:
            begun_s = self._now()
            for client, completion in await pod.call("probe"):
                probes.append(Operation(client, function, [], begun_s, self._now(), *completion))
        return probes
