"""Probes an application's health check before, during and after the faults, and records outages."""

from __future__ import annotations

import asyncio
import contextlib
import math
import re
import time
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, replace
from typing import Any
from urllib.parse import urlsplit

from actors.tasks import wait_for
from cluster.chaos.experiment import Check
from cluster.chaos.probes import probe
from cluster.client import Client

QUICK_S = 0.25
"""The probe interval while the run waits for a check to hold."""
SUCCESSES = 3
"""A check holds after this many successful probes in a row."""
AFTER_FAILURE_S = 30.0
"""How long the run waits for the recovery of a check that has already failed the experiment."""
OUTAGES_MAX = 1000
_SERVICE = re.compile(r"([a-z0-9-]+)\.([a-z0-9-]+)\.svc(\.cluster\.local\.?)?")


@dataclass
class Outage:
    """An outage of a check, from the start of a failed probe to the end of the next successful
    one.
    """

    start_s: float
    end_s: float
    problem: str
    failures: int = 1


class CheckHistory:
    """The probe results of one check. Times are in seconds from the start of the run."""

    def __init__(self, check: Check) -> None:
        self.check = check
        self.probes = self.failures = 0
        self.last_problem = ""
        self.held_before = self.held_at_end = False
        self.outages: list[Outage] = []
        self.ongoing: Outage | None = None
        self.longest_outage_s = 0.0
        self.exceeded = False
        """Whether an outage was longer than allowed."""
        self._slowest_ms: dict[int, float] = {}

    def record(self, problem: str, begun_s: float, ended_s: float) -> None:
        self.probes += 1
        if not problem:
            second, took_ms = int(begun_s), round(1000 * (ended_s - begun_s), 1)
            self._slowest_ms[second] = max(self._slowest_ms.get(second, 0.0), took_ms)
            self.close(ended_s)
            return
        self.failures, self.last_problem = self.failures + 1, problem
        if self.ongoing is not None:
            self.ongoing.failures += 1
        else:
            self.ongoing = Outage(begun_s, ended_s, problem)
            if len(self.outages) < OUTAGES_MAX:
                self.outages.append(self.ongoing)
        self._extend(ended_s)

    def close(self, at_s: float) -> None:
        """End the ongoing outage, if there is one."""
        self._extend(at_s)
        self.ongoing = None

    def _extend(self, until_s: float) -> None:
        if (outage := self.ongoing) is not None:
            outage.end_s = until_s
            length_s = until_s - outage.start_s
            self.longest_outage_s = max(self.longest_outage_s, length_s)
            limit_s = self.check.longest_outage_s
            too_long = length_s > limit_s or not limit_s
            self.exceeded |= too_long and outage.failures >= self.check.failure_threshold

    def summary(self) -> dict[str, Any]:
        limit_s = self.check.longest_outage_s
        return {
            "name": self.check.name,
            "answers": self.probes,
            "failures": self.failures,
            "longestOutageSeconds": round(self.longest_outage_s, 2),
            "limitSeconds": None if math.isinf(limit_s) else limit_s,
            "lastProblem": self.last_problem,
            "heldBefore": self.held_before,
            "heldAtEnd": self.held_at_end,
            "exceeded": self.exceeded,
            "broken": self.held_before and (self.exceeded or not self.held_at_end),
            "afterSeconds": self.check.after_s,
            "forSeconds": self.check.for_s,
            "outages": [
                {"atSeconds": round(o.start_s, 2), "forSeconds": round(o.end_s - o.start_s, 2),
                 "problem": o.problem}
                for o in self.outages
            ],
            "slowestMilliseconds": [[*entry] for entry in self._slowest_ms.items()],
        }  # fmt: skip


class CheckMonitor:
    """Probes one check during a run.

    Call `verify`, then run `watch` as a task, then call `finish`.
    """

    def __init__(self, check: Check, successes: int = SUCCESSES, folder: str = "") -> None:
        self._folder = folder
        self.history, self._check, self._successes = CheckHistory(check), check, successes
        self._finishing, self._holds = asyncio.Event(), asyncio.Event()

    async def verify(self, within_s: float) -> bool:
        """Return whether the check passes before the first fault, retrying for up to `within_s`."""
        deadline_s, streak = time.monotonic() + within_s, 0
        while streak < self._successes:
            problem = await probe(self._check, self._folder)
            streak = 0 if problem else streak + 1
            if problem:
                self.history.last_problem = problem
                if time.monotonic() > deadline_s:
                    return False
                await asyncio.sleep(QUICK_S)
        self.history.held_before, self.history.last_problem = True, ""
        return True

    async def watch(self, now: Callable[[], float], tell: Callable[[str], None]) -> None:
        """Run the health check repeatedly during its configured time window, and record the
        results.

        Once `finish` has been called, keep running the check until it passes.
        """
        check, history, streak = self._check, self.history, 0
        window_end_s = math.inf if check.for_s is None else check.after_s + check.for_s
        await self._sleep(check.after_s - now())
        while streak < self._successes:
            begun_s, final = now(), self._finishing.is_set()
            if begun_s >= window_end_s:
                history.close(window_end_s)
                if not final:
                    await self._finishing.wait()
                    continue
            problem, was_failing = await probe(check, self._folder), history.ongoing is not None
            if check.after_s <= begun_s < window_end_s:
                history.record(problem, begun_s, now())
                if bool(problem) != was_failing:
                    tell(f"check {check.name} " + (f"fails: {problem}" if problem else "holds"))
            history.last_problem = problem or history.last_problem
            streak = streak + 1 if final and not problem else 0
            if not final:
                await self._sleep(check.every_s - (now() - begun_s))
            elif problem:
                await asyncio.sleep(min(check.every_s, QUICK_S))
        history.held_at_end = True
        self._holds.set()

    async def _sleep(self, seconds: float) -> None:
        with contextlib.suppress(TimeoutError):
            await wait_for(self._finishing.wait(), max(0.0, seconds))

    async def finish(self, within_s: float) -> None:
        """Wait up to `within_s` seconds for the health check to pass at the end of the
        experiment.

        If the check is not currently failing, the timeout is extended where necessary, so that
        there is time for the required number of successful probes.
        """
        self._finishing.set()
        started_s, least_s = time.monotonic(), (SUCCESSES + 1) * self._check.timeout_s
        while not self._holds.is_set():
            limit_s = min(within_s, AFTER_FAILURE_S) if self.history.exceeded else within_s
            if self.history.ongoing is None:
                limit_s = max(limit_s, least_s)
            if time.monotonic() - started_s > limit_s:
                return
            with contextlib.suppress(TimeoutError):
                await wait_for(self._holds.wait(), QUICK_S)


def not_holding(histories: Iterable[CheckHistory]) -> Iterator[str]:
    """Yield a reason for each check that did not pass before the first fault."""
    for history in histories:
        if not history.held_before:
            yield f"check {history.check.name} does not hold: {history.last_problem or 'no result'}"


async def with_service_address(check: Check, client: Client) -> Check:
    """Replace a host such as `web.shop.svc` by the Service's cluster IP.

    The host that runs the checks does not use the cluster's DNS. Raises ApiError and ClientError.
    """
    given = check.http or check.prometheus or {"url": ""}
    url = urlsplit(given["url"])
    if url.scheme != "http" or not (named := _SERVICE.fullmatch(url.hostname or "")):
        return check
    service = await client.get("services", named[1], named[2])
    address = service["spec"].get("clusterIP", "None")
    if address == "None":
        return check
    host = f"[{address}]" if ":" in address else address
    changed = {
        **given,
        "url": url._replace(netloc=url.netloc.replace(named[0], host)).geturl(),
        "headers": {"Host": url.netloc, **given.get("headers", {})},
    }
    return replace(check, http=changed) if check.http else replace(check, prometheus=changed)
