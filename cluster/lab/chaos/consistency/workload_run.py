"""Runs one workload: creates its client pods, collects their history and has it checked."""

from __future__ import annotations

import asyncio
import secrets
import time
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import TypeVar

from cluster.client import Client
from cluster.lab.chaos.consistency import checker_process, manifests, results
from cluster.lab.chaos.consistency.client_pod import ClientPod, WorkloadError, retried
from cluster.lab.chaos.consistency.phases import Phases
from cluster.lab.chaos.consistency.spec import Workload
from cluster.lab.results.claims import Claim
from cluster.lab.results.records import FaultRecord, WorkloadRecord
from cluster.lab.verify.consistency.operations import Operation
from cluster.machinery.status import ApiError

AFTER_RECOVERY_S = 1.0
T = TypeVar("T")


async def together(steps: Iterable[Awaitable[T]]) -> list[T]:
    """Run steps concurrently, and raise one WorkloadError with the reasons of all that fail."""
    values, reasons = [], list[str]()
    for outcome in await asyncio.gather(*steps, return_exceptions=True):
        if isinstance(outcome, WorkloadError):
            reasons += outcome.args
        elif isinstance(outcome, BaseException):
            raise outcome
        else:
            values.append(outcome)
    if reasons:
        raise WorkloadError(*reasons)
    return values


class WorkloadRun:
    """Call `prepare`, `start` and `finish`. `now` returns the time on the run's axis."""

    def __init__(self, workload: Workload, client: Client, now: Callable[[], float]) -> None:
        self.workload, self._client, self._now = workload, client, now
        self._token = secrets.token_hex(16)
        self._pods = [
            ClientPod(client, workload.namespace, workload.pod_name(number), self._token)
            for number in range(workload.pods)
        ]
        self._phases = Phases(workload, self._round)

    async def prepare(self, run_id: str, seed: int, labels: dict[str, str]) -> None:
        """Create the pods, and complete the phase before the faults. Raises WorkloadError.

        The caller deletes the pods and Secrets that have `labels`.
        """
        workload, name = self.workload, f"workload {self.workload.name}"
        settings = manifests.agent_settings(workload, run_id, seed, self._token)
        try:
            secret = manifests.secret(workload, settings, labels)
            secret = await retried(
                partial(self._client.create, "secrets", secret, workload.namespace)
            )
            await together(pod.create(workload, n, secret) for n, pod in enumerate(self._pods))
            await together(pod.compare_clocks() for pod in self._pods)
            await self._phases.rehearse()
        except (ApiError, OSError) as error:
            raise WorkloadError(f"{name}: failed to create the client pods: {error}") from None
        except WorkloadError as error:
            raise WorkloadError(f"{name}: {error.args[0]}") from None

    async def start(self) -> None:
        """Start the clients. Raises WorkloadError."""
        await together(pod.call("start") for pod in self._pods)

    async def finish(
        self, recovery_s: float, directory: Path, faults: Sequence[FaultRecord]
    ) -> tuple[WorkloadRecord, list[Claim]]:
        """Stop the clients, wait for the application, and save and judge the history."""
        workload, phases = self.workload, self._phases
        deadline_s = time.monotonic() + recovery_s
        try:
            if workload.kind != "set":  # Only further operations reveal what the faults have left.
                probes = await phases.await_responses(recovery_s)
                if workload.kind == "lock" and not all(each.error for each in probes.values()):
                    await phases.compete()
                await asyncio.sleep(AFTER_RECOVERY_S)
            problems = await together(pod.call("stop") for pod in self._pods)
            await phases.write_again(deadline_s - time.monotonic())
            begun_s = time.monotonic() - self._now()
            history = [each for pod in self._pods for each in await pod.history(begun_s)]
            history.sort(key=lambda operation: operation.invoked_s)
            await phases.read_everything(history, deadline_s - time.monotonic())
        except WorkloadError as error:
            return results.unchecked(workload, error.args[0])
        history += phases.recovery.reads
        path = directory / f"history-{workload.name}.jsonl"
        await asyncio.to_thread(checker_process.write_history, path, history)
        budget = workload.checker_timeout_s, workload.checker_bytes
        findings = await checker_process.check(path, workload.kind, workload.consistency, *budget)
        findings.doubts.extend(filter(None, problems))
        return await asyncio.to_thread(
            results.judge, workload, history, phases.recovery, findings, faults
        )

    async def _round(
        self, task: str, keys: Mapping[int, Sequence[str]], timeout_s: float
    ) -> list[Operation]:
        begun_s, rounds = time.monotonic() - self._now(), []
        for number, pod in enumerate(self._pods):
            if own := [pair for pair in keys.items() if pair[0] % len(self._pods) == number]:
                rounds.append(pod.run_round(begun_s, task=task, keys=own, timeout_s=timeout_s))
        return [operation for operations in await together(rounds) for operation in operations]
