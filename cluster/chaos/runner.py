"""Runs an experiment on a running cluster: load, faults at their time, recovery, verdict."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path

from actors.seams import system_seams
from actors.seams.randomness import seeded_randomness
from actors.tasks import Tasks
from cluster.chaos import targets, verdict
from cluster.chaos.actions import Actions
from cluster.chaos.checks import Asked
from cluster.chaos.components import RunningComponents
from cluster.chaos.experiment import Experiment, Fault, moments
from cluster.chaos.load import NAMESPACE, Load
from cluster.chaos.members import Members
from cluster.chaos.pods import Pods
from cluster.chaos.recovery import Recovery
from cluster.chaos.truth import Truth
from cluster.chaos.verdict import Observed, Row
from cluster.chaos.workloads import WorkloadChecks
from cluster.client import Client, ClientError
from cluster.client.config import ClientConfig
from cluster.machinery.status import ApiError
from raftstore.client import StoreClient
from raftstore.errors import StoreError

CALL_TIMEOUT_S = 5.0
LOOK_S = 0.25
SETTLE_S = 30.0
NOT_RUN = (ApiError, ClientError, StoreError)
"""What `Runner.run` raises if the cluster does not work before the first fault."""
Tell = Callable[[str], None]


class Runner:
    """One experiment on the cluster whose folder is given; `tell` gets a line for each event."""

    def __init__(self, folder: str, experiment: Experiment, seed: int, tell: Tell) -> None:
        self._experiment, self._tell, self._seams = experiment, tell, system_seams()
        self._config = ClientConfig.from_kubeconfig(str(Path(folder, "kubeconfig")))
        self._admin = Client(self._config, self._seams, "raykube-chaos")
        choice = seeded_randomness(f"{seed}/targets")
        self._components = RunningComponents(folder)
        self._actions = Actions(self._components, self._admin, choice)
        self._randomness = seeded_randomness(f"{seed}/load")
        think_s = (0.0, 2 * experiment.load.clients / experiment.load.requests_per_s)
        self._load = Load(self._randomness, self._any_server, think_s, experiment.load.writes_per_s)
        self._tasks = Tasks()
        self._seen = Observed(0.0)
        self._asked = [Asked(check) for check in experiment.checks]
        choice = seeded_randomness(f"{seed}/pods")
        self._pods = Pods(self._admin, NAMESPACE, experiment.load.pods, choice)
        self._recovery, self._deadline_s = Recovery(), 0.0
        self._clients: list[Client] = []
        self._planned: list[asyncio.Task[None]] = []

    async def run(self, endpoints: list[str], store_files: dict[str, str]) -> Row:
        """`endpoints`, `store_files`: how the store itself is asked what was written."""
        made = await self._prepare()
        store = StoreClient(endpoints, store_files)
        truth, workloads = Truth(store), WorkloadChecks(store)
        members = Members(store, self._named(endpoints))
        try:
            if problem := await self._pods.start():
                self._seen.without_pods = problem
                self._tell(f"without pods, which do not work on this cluster: {problem}")
            await store.start(self._seams)
            await truth.start()
            await workloads.start()
            self._begin()
            members.begin(self._tasks)
            try:
                await self._play()
            except asyncio.CancelledError:
                await self._interrupted()
            await self._end(truth, workloads, members)
        finally:
            await self._tasks.stop()
            await truth.stop()
            await workloads.stop()
            await store.stop()
            await self._clean(made)
        begun = {"begunUnixSeconds": round(time.time() - self._now(), 3)}
        return verdict.judge(self._experiment, self._seen) | begun

    # ---- the load

    async def _prepare(self) -> bool:
        """An empty namespace; whether it was made for this."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(SETTLE_S):
                while await self._is_going():  # noqa: ASYNC110 - that of the last experiment
                    await asyncio.sleep(LOOK_S)
        try:
            await self._admin.create("namespaces", {"metadata": {"name": NAMESPACE}})
            return True
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
        for item in (await self._admin.list("configmaps", NAMESPACE))["items"]:
            await self._admin.delete("configmaps", item["metadata"]["name"], NAMESPACE)
        return False

    async def _is_going(self) -> bool:
        found = await self._admin.find("namespaces", NAMESPACE)
        return found is not None and "deletionTimestamp" in found["metadata"]

    def _named(self, endpoints: list[str]) -> dict[str, str]:
        known = self._components.addresses().items()
        names = {address: name for name, addresses in known for address in addresses}
        return {names.get(endpoint, endpoint): endpoint for endpoint in endpoints}

    def _servers(self) -> list[str]:
        picture = self._components.picture()
        servers = [name for name, entry in picture.items() if entry["kind"] == "api-server"]
        return [f"https://{address}" for name in servers for address in picture[name]["addresses"]]

    def _any_server(self) -> Client:
        servers = self._servers() or [*self._config.servers]
        self._randomness.shuffle(servers)
        return self._client(*servers)

    def _client(self, *servers: str) -> Client:
        config = replace(self._config, servers=servers)
        return Client(config, self._seams, "raykube-chaos", timeout_s=CALL_TIMEOUT_S)

    def _begin(self) -> None:
        self._seen.begun_s = time.monotonic()
        self._recovery.faults_end(self._seen.begun_s)
        for _ in range(self._experiment.load.clients):
            self._tasks.run("load", self._load.work())
        for _ in range(self._experiment.load.watchers):
            self._tasks.run("watcher", self._load.watch())
        for server in self._servers():
            client = self._client(server)
            self._clients.append(client)
            self._tasks.run("reader", self._load.read_at(server, client))
        for asked in self._asked:
            self._tasks.run("check", asked.run(), asked.check.name)
        self._pods.begin(self._tasks)
        self._tasks.run("leaders", self._follow_leaders())

    # ---- faults

    async def _play(self) -> None:
        self._planned = [
            self._tasks.run("fault", self._at(moment_s, fault), fault.action)
            for fault in self._experiment.faults
            for moment_s in moments(fault, self._experiment.duration_s)
        ]
        left_s = self._experiment.duration_s
        while self._now() < left_s or not all(task.done() for task in self._planned):
            if self._is_to_stop():
                await self._heal()
                return
            await asyncio.sleep(LOOK_S)

    async def _interrupted(self) -> None:
        """By Ctrl-C or `raykube chaos stop`: end the faults, and tell what was seen until now."""
        task = asyncio.current_task()
        assert task is not None
        task.uncancel()
        self._tell("stopping: faults end, the cluster recovers; once more to leave at once")
        self._seen.interrupted = True
        await self._heal()

    def _now(self) -> float:
        return time.monotonic() - self._seen.begun_s

    async def _at(self, moment_s: float, fault: Fault) -> None:
        await asyncio.sleep(moment_s - self._now())
        done = await self._actions.do(fault)
        at_s = self._now()
        self._recovery.faults_end(max(self._recovery.faults_end_s, time.monotonic() + fault.for_s))
        self._seen.faults.append({
            "action": fault.action, "targets": done.targets, "problem": done.problem,
            "atSeconds": round(at_s, 2), "forSeconds": fault.for_s,
        })  # fmt: skip
        what = targets.told(done.targets, done.problem)
        self._tell(f"{at_s:6.1f} s  {fault.action} {what}")

    async def _heal(self) -> None:
        for planned in self._planned:
            planned.cancel()
        await self._actions.heal()
        self._recovery.faults_end(time.monotonic())

    def _is_to_stop(self) -> bool:
        limit_s = self._experiment.stop_after_outage_s
        if limit_s is None:
            return False
        recent = [c.returned_s for c in self._load.calls[-500:] if c.outcome in ("ok", "refused")]
        silent_s = time.monotonic() - max(recent, default=self._seen.begun_s)
        if silent_s > limit_s:
            self._seen.stopped = f"stopped: no request was answered for {silent_s:.1f} s"
        return bool(self._seen.stopped)

    async def _follow_leaders(self) -> None:
        known: dict[str, str | None] = {}
        pids: dict[str, int] = {}
        while True:
            picture = self._components.picture()
            self._recovery.note(time.monotonic(), whole=targets.is_whole(picture))
            self._seen.restarted += targets.restarted(picture, pids)
            for kind in targets.LED:
                name = targets.leader(picture, kind)
                if name != known.get(kind):
                    known[kind] = name
                    row = {"kind": kind, "name": name, "atSeconds": round(self._now(), 2)}
                    self._seen.leaders.append(row)
            await asyncio.sleep(LOOK_S)

    # ---- the end

    async def _end(self, truth: Truth, workloads: WorkloadChecks, members: Members) -> None:
        self._pods.rest()  # until now it has given the cluster work, however early faults ended
        quiet_s = max(self._recovery.faults_end_s, time.monotonic())
        self._deadline_s = quiet_s + self._experiment.recovery_s
        await self._recover()
        await self._converge(workloads)
        await self._pods.recover(self._deadline_s)
        with contextlib.suppress(TimeoutError, StoreError):
            async with asyncio.timeout(SETTLE_S):
                await self._settle()
                await workloads.complete()
        await self._converge(workloads)  # the load's last deletion may show only now
        self._seen.ended_s = time.monotonic()
        self._seen.checks = [*self._checked()]
        await self._tasks.stop()
        with contextlib.suppress(TimeoutError, StoreError):
            async with asyncio.timeout(SETTLE_S):
                self._seen.writes = await truth.complete()
                await workloads.complete()
                self._seen.workloads = [*workloads.broken, *workloads.unsettled()]
                self._seen.differences = await members.differences()
        workloads.lives.end(self._seen.ended_s)
        self._seen.lives = workloads.lives
        self._seen.calls = [*self._load.calls, *members.calls]
        self._seen.crashed = sorted(self._tasks.failures.counts)
        self._seen.watched = self._load.watched

    async def _converge(self, workloads: WorkloadChecks) -> None:
        while any(workloads.unsettled()) and self._is_recovering():  # noqa: ASYNC110 - as `_settle`
            await asyncio.sleep(LOOK_S)

    def _is_recovering(self) -> bool:
        return time.monotonic() < self._deadline_s

    async def _recover(self) -> None:
        """Wait until everything is ready and led, or the time for it is up."""
        while self._recovery.took_s is None and self._is_recovering():  # noqa: ASYNC110 - it polls
            await asyncio.sleep(LOOK_S)
        self._seen.whole_after_s = self._recovery.took_s

    async def _settle(self) -> None:
        """Until every watcher has seen all that was acknowledged by now."""
        revisions = [call.revision for call in self._load.calls if call.outcome == "ok"]
        goal = max(revisions, default=0)
        for watched in self._load.watched:
            while watched.reached < goal:  # noqa: ASYNC110 - the load has no event for it
                await asyncio.sleep(LOOK_S)

    def _checked(self) -> Iterator[Row]:
        for asked in [*self._asked, *([self._pods.asked] if self._pods.working else ())]:
            yield {
                "name": asked.check.name, "answers": asked.answers, "failures": asked.failures,
                "longestOutageSeconds": round(asked.longest_outage_s, 2),
                "lastProblem": asked.last_problem, "broken": asked.broken,
            }  # fmt: skip

    async def _clean(self, made: bool) -> None:
        for client in self._clients:
            await client.close()
        await self._pods.stop()
        with contextlib.suppress(ApiError, ClientError):
            if made:
                await self._admin.delete("namespaces", NAMESPACE)
        await self._admin.close()
