"""Gives orders to the load generators of a stress test, and collects their reports."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections import deque
from collections.abc import Awaitable, Callable, Iterator, Mapping
from dataclasses import dataclass
from statistics import median
from typing import NamedTuple

from actors.errors import ActorError
from actors.tasks import Tasks, wait_for
from cluster.lab.stress import generator_messages as messages
from cluster.lab.stress.generator import LoadGenerator
from cluster.lab.stress.generator_messages import SILENCE_MAX_S
from cluster.lab.stress.profile import FINALIZE, POD_START, READY, ObjectSet
from cluster.lab.stress.records import GeneratorRecord
from cluster.lab.stress.session import Aborted, Session
from cluster.lab.stress.set_results import PodResults, SetResults
from cluster.lab.stress.timings import WAITING, Cell
from cluster.machinery.resources import Resource

COMMAND = "`raykube stress`"
"""The name of the generator in the command's own process."""
FIRST_POLL_S, POLL_MAX_S, LEAD_MAX_S, LAST_REPORT_S = 0.01, 0.5, 5.0, 15.0
CLOCK_SAMPLES = 16
Exchange = Callable[[messages.Request], Awaitable[messages.Response]]
"""Delivers a request to a generator. Raises ActorError."""


@dataclass(frozen=True)
class Remote:
    """A generator in another process."""

    host: str
    exchange: Exchange


class _ClockSample(NamedTuple):
    round_trip_s: float
    offset_s: float


class _Connection:
    """The command's view of one generator."""

    def __init__(self, name: str, host: str, exchange: Exchange) -> None:
        self.name, self.host, self._exchange = name, host, exchange
        self.offset_s = 0.0
        """The generator's clock minus the command's. It places measurements on the time axis, and
        never enters a latency."""
        self.strain = messages.Strain(cores=0.0, stalled_s=0.0, slowdown=1.0)
        self.requests = self.unfinished_requests = self.failed_requests = 0
        self.problem = ""
        """Why the generator was lost."""
        self.heard_s = time.monotonic()
        self._samples: deque[_ClockSample] = deque(maxlen=CLOCK_SAMPLES)
        self._request = messages.Request(acknowledged=0, order_number=0, order=None)
        self._error = ""
        self._ordered, self._finished = asyncio.Event(), asyncio.Event()

    def synchronize(self) -> float:
        """Adopt the most accurate recent offset of the clock, and return the round-trip time."""
        self.offset_s = min(self._samples).offset_s
        return median(each.round_trip_s for each in self._samples)

    async def run(self, order: messages.Order) -> None:
        """Have the generator execute an order. Raises Aborted."""
        if not self.problem:
            self._request["order_number"] += 1
            self._request["order"] = order
            self._finished.clear()
            self._ordered.set()
            await self._finished.wait()
        if reason := self.problem or self._error:
            raise Aborted(reason)

    async def follow(self, receive: Callable[[_Connection, messages.Report], None]) -> None:
        """Pass each report to `receive` once, until the generator is lost."""
        reason, delay_s = "the command stopped reading its reports", FIRST_POLL_S
        try:
            while True:
                if self._ordered.is_set():
                    self._ordered.clear()
                    delay_s = FIRST_POLL_S
                report = await self._next_report()
                receive(self, report)
                if self._request["order"] and (
                    report["finished_order"] == self._request["order_number"]
                ):
                    self._request["order"], self._error = None, report["error"]
                    self._finished.set()
                if len(report["cells"]) < messages.CELLS_MAX:
                    with contextlib.suppress(TimeoutError):
                        await wait_for(self._ordered.wait(), delay_s)
                    delay_s = min(2 * delay_s, POLL_MAX_S)
        except Aborted as error:
            reason = str(error)
        finally:
            self.problem = f"load generator {self.name} was lost: {reason}"
            self._finished.set()

    async def _next_report(self) -> messages.Report:
        while True:
            sent_s = time.monotonic()
            try:
                response = await self._exchange(self._request.copy())
                break
            except ActorError as error:
                if time.monotonic() - self.heard_s > SILENCE_MAX_S:
                    raise Aborted(str(error)) from None
                await asyncio.sleep(POLL_MAX_S)
        if (report := response["report"]) is None:
            cause = "possibly because it received no request from this command in time"
            raise Aborted(f"it has restarted or stopped, {cause}")
        self.heard_s = time.monotonic()
        offset_s = response["clock_s"] - (sent_s + self.heard_s) / 2
        self._samples.append(_ClockSample(self.heard_s - sent_s, offset_s))
        self._request["acknowledged"] = report["number"]
        self.strain = report["strain"]
        return report


class GeneratorPool:
    """The command's own generator, and the `remotes`, by name.

    The methods raise Aborted if a generator is lost, because its share of the load is missing.
    """

    def __init__(self) -> None:
        self.remotes: Mapping[str, Remote] = {}
        self.sets: list[SetResults] = []
        self.pods = PodResults()
        self._connections: dict[str, _Connection] = {}
        self._lost = asyncio.Event()

    async def begin(self, session: Session, tasks: Tasks) -> None:
        remotes = {COMMAND: Remote("", LoadGenerator(session, tasks).exchange), **self.remotes}
        for name, remote in remotes.items():
            connection = self._connections[name] = _Connection(name, remote.host, remote.exchange)
            following = tasks.run("stress", connection.follow(self._receive))
            following.add_done_callback(lambda _: self._lost.set())

        def order(name: str) -> messages.Begin:
            label = "" if name == COMMAND else name
            return {"verb": "begin", "run_id": session.run_id, "label": label}

        await self._run({name: order(name) for name in remotes})

    def add_set(self, spec: ObjectSet, resource: Resource, condition: str) -> SetResults:
        # Other hosts may write only in the run's namespace.
        generators = [*self.remotes] if self.remotes and resource.namespaced else [COMMAND]
        self.sets.append(SetResults(spec, resource, condition, generators))
        return self.sets[-1]

    async def fill(self, results: SetResults, keep: int) -> None:
        # An error in a clock's offset must not move the first writes to before the fill.
        results.filled_s = time.monotonic()
        await asyncio.sleep(self._synchronize())
        await self._run(
            {
                name: messages.Fill(verb="fill", assignment=results.assignment(name), keep=keep)
                for name in results.shares
            }
        )

    def schedule(self) -> float:
        """Return the earliest time at which all generators can start a load together."""
        return time.monotonic() + self._synchronize()

    async def start(self, start_s: float, duration_s: float | None) -> None:
        def order(name: str) -> messages.Load:
            return {
                "verb": "load",
                "assignments": [each.assignment(name) for each in self.sets if name in each.shares],
                "start_s": start_s + self._connections[name].offset_s,
                "duration_s": duration_s,
            }

        await self._run({name: order(name) for name in self._connections})

    async def sleep(self, seconds: float) -> None:
        """Wait, but only as long as no generator is lost."""
        with contextlib.suppress(TimeoutError):
            await wait_for(self._lost.wait(), seconds)
        for connection in self._connections.values():
            if connection.problem:
                raise Aborted(connection.problem)

    async def finish(self, *, with_pods: bool) -> None:
        order = messages.Finish(verb="finish", with_pods=with_pods)
        await self._run(dict.fromkeys(self._connections, order))

    async def snapshot(self) -> None:
        """Bring the results up to date, including the work that is still unfinished."""
        self._forget_unfinished()
        await self._run(dict.fromkeys(self._connections, messages.Snapshot(verb="snapshot")))

    async def salvage(self) -> None:
        """Stop the load of an aborted run, and collect what the generators still report."""
        self._forget_unfinished()
        runs = (each.run({"verb": "snapshot"}) for each in self._connections.values())
        with contextlib.suppress(TimeoutError):
            await wait_for(asyncio.gather(*runs, return_exceptions=True), LAST_REPORT_S)

    def strains(self) -> dict[str, messages.Strain]:
        """Return how busy the generators with a share of the load were."""
        return {each.name: each.strain for each in self._senders()}

    def records(self) -> list[GeneratorRecord]:
        return [
            {
                "name": each.name.strip("`"),
                "host": each.host,
                "requests": each.requests + each.unfinished_requests,
                "failedRequests": each.failed_requests,
                "cores": round(each.strain["cores"], 2),
            }
            for each in self._senders()
        ]

    def reported_s(self) -> float:
        """Return the time until which all generators have reported."""
        return min((each.heard_s for each in self._connections.values()), default=time.monotonic())

    def _senders(self) -> Iterator[_Connection]:
        for name, connection in self._connections.items():
            if any(name in each.shares for each in self.sets):
                yield connection

    def _synchronize(self) -> float:
        """Update the clocks' offsets, and return how long an order takes to arrive.

        An order may have to wait for the exchange that is in progress.
        """
        return min(2 * max(each.synchronize() for each in self._connections.values()), LEAD_MAX_S)

    async def _run(self, orders: Mapping[str, messages.Order]) -> None:
        async with asyncio.TaskGroup() as group:
            for name, order in orders.items():
                group.create_task(self._connections[name].run(order))

    def _forget_unfinished(self) -> None:
        self.pods.forget_unfinished()
        for results in self.sets:
            results.forget_unfinished()
        for connection in self._connections.values():
            connection.unfinished_requests = 0

    def _receive(self, connection: _Connection, report: messages.Report) -> None:
        sets = {each.spec.name: each for each in self.sets}
        self.pods.update(connection.name, report["pods_started"], report["pods_pending"])
        for name, counts in report["sets"].items():
            sets[name].update(connection.name, counts)
        for values in report["cells"]:
            cell = Cell(*values)
            cell = cell._replace(start_s=cell.start_s - connection.offset_s)
            if cell.kind == POD_START:
                self.pods.add(cell)
                continue
            results = sets[cell.set_name]
            if results.reconciliations and cell.kind in (READY, FINALIZE):
                results.reconciliations.add(cell)
                continue
            results.add_requests(cell, report["sets"][cell.set_name]["failures"])
            if cell.outcome == WAITING:
                connection.unfinished_requests += cell.times
            else:
                connection.requests += cell.times
            if cell.outcome in ("failed", "unknown"):
                connection.failed_requests += cell.times
