"""Plays scenarios on kube-scheduler, whose log reports its scores and its progress."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
from collections import deque
from pathlib import Path

from fuzz.scheduler import scenarios
from fuzz.scheduler.objects import CONTROL_NAMESPACE, NAMESPACE, manifest
from fuzz.scheduler.recording import Step
from fuzz.scheduler.session import CONFIGURATION, DEVICE_CLAIMS, Session

from cluster.client import Client
from cluster.machinery import meta
from cluster.scheduler.plugins.claims import VOLUMES

TIMEOUT_S = 120.0
_FLAGS = (
    "--secure-port=0",
    "--leader-elect=false",
    "--vmodule=schedule_one=10,executor=2,*_queue=5",
)
_MARKER_SPEC = {
    "containers": [{"name": "c", "image": "none"}],
    "nodeSelector": {"no": "node"},
    "priorityClassName": "fuzz-0",
}


class Upstream(Session):
    def __init__(self, client: Client, program: str, kubeconfig: str, directory: Path) -> None:
        super().__init__(client)
        connection = {"clientConnection": {"kubeconfig": kubeconfig, "qps": 1000, "burst": 1000}}
        file = directory / "scheduler.json"
        file.write_text(json.dumps(CONFIGURATION | connection), encoding="utf-8")
        self._command = [program, f"--config={file}", *_FLAGS]
        self._running = contextlib.AsyncExitStack()
        self._log: deque[str] = deque(maxlen=20)
        self._marker_seen, self._write_refused = asyncio.Event(), asyncio.Event()
        self._markers = self._attempts = 0
        self._unfinished: set[tuple[str, str]] = set()
        self._rejected: set[str] = set()
        self._may_lag = False
        """Whether a new pod could overtake a change that reaches the scheduler in another watch."""

    def before_write(self, verb: str, resource: str, name: str) -> None:
        if resource != "pods":
            self._may_lag = True
        elif verb == "create" and not name.startswith("marker"):
            self._unfinished.add(("attempt", name))
        elif verb == "delete":
            self._rejected.discard(name)
            self._unfinished.discard(("attempt", name))

    async def play(self, seed: int) -> list[Step]:
        await self.install_fixtures()
        try:
            await self.restart_scheduler()
            await scenarios.play(self, seed)
        except TimeoutError:
            raise TimeoutError(f"kube-scheduler did not settle:\n{''.join(self._log)}") from None
        finally:
            await self._running.aclose()
            await self._clean_up()
        return self.steps

    async def _clean_up(self) -> None:
        claims = (await self.client.list(DEVICE_CLAIMS, NAMESPACE))["items"]
        self.created[DEVICE_CLAIMS] = {meta.name(claim): claim for claim in claims}
        for resource, objects in sorted(self.created.items()):
            for name in [*objects]:
                await self.delete(resource, name)

    async def restart_scheduler(self) -> None:
        await self._running.aclose()
        process = await asyncio.create_subprocess_exec(
            *self._command, stderr=asyncio.subprocess.PIPE
        )
        assert process.stderr is not None
        reader = asyncio.create_task(self._read_log(process.stderr))

        async def stop() -> None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await asyncio.gather(process.wait(), reader)

        self._running.push_async_callback(stop)

    async def _read_log(self, stream: asyncio.StreamReader) -> None:
        async for data in stream:
            line = data.decode()
            fields = dict(re.findall(r' (\w+)="?([^" \n]*)', line))
            namespace, _, pod = fields.get("preemptor", fields.get("pod", "")).partition("/")
            if namespace != CONTROL_NAMESPACE:
                self._log.append(line)
                self._follow(line, pod, fields)
            elif pod == f"marker{self._markers}" and "Attempting to schedule" in line:
                self._marker_seen.set()

    def _follow(self, line: str, pod: str, fields: dict[str, str]) -> None:
        if "Attempting to schedule" in line:
            self._unfinished.add(("attempt", pod))
            self._attempts += 1
            self._rejected.discard(pod)
            self.scores.pop(pod, None)
        elif "Pod moved" in line and fields["queue"] in ("Active", "Backoff"):
            if pod in self._rejected:
                self._unfinished.add(("attempt", pod))
        elif "Successfully bound" in line or "Unable to schedule" in line:
            self._unfinished.discard(("attempt", pod))
            if "Unable" in line:
                self._rejected.add(pod)
        elif "Start the preemption" in line:
            self._unfinished.add(("preemption", pod))
        elif "Preemption finished" in line and fields["result"] == "success":
            self._unfinished.discard(("preemption", pod))
        elif "score" in fields:
            scores = self.scores.setdefault(pod, {}).setdefault(fields.get("plugin", "Sum"), {})
            scores[fields["node"]] = int(fields["score"])
        elif "refused by the scenario" in line:
            self._write_refused.set()

    async def _pass_marker(self) -> None:
        """Send an unschedulable pod through the scheduler's queue, behind all earlier changes."""
        self._markers += 1
        self._marker_seen.clear()
        name = f"marker{self._markers}"
        await self.create("pods", manifest("v1/Pod", name, CONTROL_NAMESPACE, spec=_MARKER_SPEC))
        await self._marker_seen.wait()
        await self.delete("pods", name)

    async def wait_until_idle(self) -> None:
        async with asyncio.timeout(TIMEOUT_S):
            while True:
                while self._unfinished:
                    await asyncio.sleep(0.2 if VOLUMES in self.created else 0.02)
                    await self.bind_volumes()
                if not self._may_lag and not self._rejected:
                    return
                attempts, self._may_lag = self._attempts, False
                await self._pass_marker()
                if attempts == self._attempts and not self._unfinished:
                    return

    async def wait_for_attempt(self) -> None:
        async with asyncio.timeout(TIMEOUT_S):
            await self._pass_marker()
            if self._unfinished:
                await self._write_refused.wait()
        self._write_refused.clear()

    def report_parked(self, pod: str) -> None:
        """Ignore the pod: kube-scheduler leaves some changes to its retry after five minutes."""
