"""Controls the agent in one client pod, through the API server's pod proxy."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterable
from typing import Any

import orjson

from cluster.client import Client, ClientError
from cluster.lab.agent.clock import clock_id
from cluster.lab.chaos.consistency.manifests import PORT
from cluster.lab.verify.consistency.operations import Operation
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

RETRY_S = 0.5
_PATIENCE_S = 120.0
_CLOCK_SAMPLES = 8
_FATAL = ("ImagePullBackOff", "ErrImageNeverPull", "InvalidImageName", "CreateContainerConfigError")


class WorkloadError(Exception):
    """The clients could not run, or their history is incomplete."""


class ClientPod:
    """Methods raise WorkloadError."""

    def __init__(self, client: Client, namespace: str, name: str, token: str) -> None:
        self._client, self._namespace, self._name = client, namespace, name
        self._path = f"/api/v1/namespaces/{namespace}/pods/{name}:{PORT}/proxy/{token}"
        self._clock_id: str | None = None
        self._offsets_s: list[float] = []
        """Bounds for the difference between our monotonic clock and the pod's."""

    async def call(self, verb: str) -> Any:
        """Send a request, and retry while the pod starts or is unreachable."""
        deadline_s = time.monotonic() + _PATIENCE_S
        while True:
            try:
                response = await self._client.raw("POST", f"{self._path}/{verb}")
                if response.status == 200:
                    return orjson.loads(response.body)
                problem = await self._diagnose()
            except (ApiError, ClientError) as error:
                problem = str(error)
            if time.monotonic() > deadline_s:
                raise WorkloadError(f"the client pod {self._name} does not respond: {problem}")
            await asyncio.sleep(RETRY_S)

    async def _diagnose(self) -> str:
        """Return why the pod does not respond, or raise WorkloadError if it never will."""
        pod = await self._client.find("pods", self._name, self._namespace)
        if pod is None or pod["status"].get("phase") == "Failed":
            raise WorkloadError(
                f"the client pod {self._name} was deleted or evicted, with its history; use "
                "client.nodeSelector to keep it off nodes that are drained"
            )
        if self._clock_id is None and (failure := _startup_failure(pod)):
            raise WorkloadError(f"the client pod {self._name} failed to start: {failure}")
        messages = (each.get("message") for each in pod["status"].get("conditions", ()))
        return next(filter(None, messages), f"NetworkPolicies must allow ingress on port {PORT}")

    async def compare_clocks(self) -> None:
        """Bound the offset of the pod's clock. Calls before and after the run cover its drift."""
        lower, upper = [], []
        for _ in range(_CLOCK_SAMPLES):
            sent_s = time.monotonic()
            identity, theirs_s = await self.call("clock")
            lower.append(sent_s - theirs_s)
            upper.append(time.monotonic() - theirs_s)
            if self._clock_id not in (None, identity):
                raise WorkloadError(
                    f"the host of the client pod {self._name} has rebooted, so its history may be "
                    "incomplete; use client.nodeSelector to choose another host"
                )
            self._clock_id = identity
            if identity == clock_id() and lower[-1] <= 0 <= upper[-1]:
                self._offsets_s.append(0.0)
                return
        self._offsets_s += [max(lower), min(upper)]

    async def history(self, begun_s: float) -> list[Operation]:
        """Download the operations, with times relative to `begun_s` of our monotonic clock."""
        await self.compare_clocks()
        journal = bytearray()
        while page := await self.call(f"journal/{len(journal)}"):
            journal += page.encode()
        offsets_s = min(self._offsets_s) - begun_s, max(self._offsets_s) - begun_s
        return await asyncio.to_thread(parse_journal, journal.split(b"\n")[:-1], *offsets_s)


def parse_journal(
    lines: Iterable[bytes | bytearray], min_offset_s: float, max_offset_s: float
) -> list[Operation]:
    """Pair invocations with completions.

    Each operation is widened by the uncertainty of the clock, which thus cannot cause an anomaly.
    """
    invocations, completions = {}, {}
    for outcome, number, at_s, *fields in map(orjson.loads, lines):
        if outcome == "invoked":
            invocations[number] = at_s, *fields
        else:
            completions[number] = at_s, outcome, *fields
    operations = []
    for number, (invoked_s, client, function, arguments) in invocations.items():
        killed = invoked_s, "unknown", None, "the client was killed"
        returned_s, outcome, result, error = completions.get(number, killed)
        times_s = invoked_s + min_offset_s, returned_s + max_offset_s
        operations.append(Operation(client, function, arguments, *times_s, outcome, result, error))
    return operations


def _startup_failure(pod: Object) -> str:
    for status in pod["status"].get("containerStatuses", ()):
        states = status.get("lastState", {}) | status.get("state", {})
        if exited := states.get("terminated"):
            return exited.get("message", "").strip() or f"exit code {exited['exitCode']}"
        if (waiting := states.get("waiting", {})).get("reason") in _FATAL:
            return f"{waiting['reason']}: {waiting.get('message')}"
    return ""
