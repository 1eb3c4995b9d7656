"""The dashboard's view of a cluster, with the age of each piece of data.

All times are Unix times. This module does no I/O.
"""

from __future__ import annotations

from collections import Counter, deque
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, NamedTuple, cast

from cluster.dashboard.objects import Objects
from cluster.lab.chaos.faults import active_faults, targets
from cluster.lab.results.records import Progress, Timeline
from cluster.machinery.meta import Object
from raftstore.types import MemberStatus

WINDOW_S = 120
"""The length of the timeline."""
STALE_S = 3.0
ENTRIES_MAX = 500
LANES_MAX = 6
"""With more subjects than this, a condition gets one shared lane in the timeline."""


@dataclass
class Freshness:
    """Records when a data source was last up to date, and the error if it is not up to date now."""

    updated_s: float | None = None
    problem: str = ""

    def succeeded(self, now_s: float) -> None:
        self.updated_s, self.problem = now_s, ""

    def is_current(self, now_s: float) -> bool:
        return not self.problem and self.updated_s is not None and now_s - self.updated_s < STALE_S


@dataclass
class Span:
    start_s: float
    end_s: float
    detail: str


class Spans:
    """Records the periods in which conditions held, such as a component being down."""

    def __init__(self) -> None:
        self.all: deque[tuple[str, str, Span]] = deque(maxlen=ENTRIES_MAX)
        self._open: dict[tuple[str, str], Span] = {}

    def update(self, holding: Mapping[tuple[str, str], str], now_s: float) -> None:
        """Record which conditions are true now.

        `holding` maps (condition, subject) to a description.
        """
        for span in self._open.values():
            span.end_s = now_s
        self._open = {key: span for key, span in self._open.items() if key in holding}
        for key, detail in holding.items():
            if key not in self._open:
                self._open[key] = Span(now_s, now_s, detail)
                self.all.append((*key, self._open[key]))


class Series:
    """A time series that keeps the highest value of each second within the timeline's window."""

    def __init__(self) -> None:
        self.values: dict[int, float] = {}

    def add(self, now_s: float, value: float) -> None:
        second = int(now_s)
        self.values[second] = max(value, self.values.get(second, 0))
        while (oldest := next(iter(self.values))) < second - WINDOW_S:
            del self.values[oldest]

    def since(self, start_s: float) -> list[tuple[float, float]]:
        return [(at - int(start_s), value) for at, value in self.values.items() if at >= start_s]


class Probe:
    """The outages and latencies of a periodic probe request."""

    def __init__(self, name: str) -> None:
        self.name, self._outages, self._latency_ms = name, Spans(), Series()
        self._first_s: float | None = None
        self.problem = ""

    def record(self, problem: str, begun_s: float, now_s: float) -> None:
        self._first_s, self.problem = self._first_s or begun_s, problem
        if problem:
            self._outages.update({("", ""): problem}, begun_s)
        else:
            self._latency_ms.add(now_s, round(1000 * (now_s - begun_s), 1))
        self._outages.update({("", ""): problem} if problem else {}, now_s)

    def as_check(self, start_s: float) -> Object:
        """Return the probe's outages and latencies since `start_s`.

        The format is that of a health check in an experiment's result, so the same chart can show
        it.
        """
        outages = (span for _, _, span in self._outages.all if span.end_s > start_s)
        return {
            "name": self.name,
            "answers": self._first_s is not None,
            "failing": bool(self.problem),
            "result": "down" if self.problem else "up",
            "afterSeconds": (self._first_s or start_s) - start_s,
            "forSeconds": 2 * WINDOW_S + max(0.0, start_s - (self._first_s or start_s)),
            "outages": [_period(span, start_s) for span in outages],
            "slowestMilliseconds": self._latency_ms.since(start_s),
        }


def _period(span: Span, start_s: float) -> Object:
    length_s = round(span.end_s - span.start_s, 1)
    return {"atSeconds": span.start_s - start_s, "forSeconds": length_s, "problem": span.detail}


class Election(NamedTuple):
    at_s: float
    kind: str
    leader: str
    previous: str
    term: int = 0


@dataclass
class Member:
    """The last status that a member of the store has reported."""

    status: MemberStatus | None = None
    freshness: Freshness = field(default_factory=Freshness)


class State:
    def __init__(self) -> None:
        self.supervisor, self.api = Freshness(), Freshness()
        self.components: dict[str, dict[str, Any]] = {}
        self.peer_addresses: dict[str, str] = {}
        """The address at which each member of the store listens for the others."""
        self.members: dict[str, Member] = {}
        self.objects = Objects()
        self.host_warnings: list[Object] = []
        """The findings of the host check on the supervisor's host."""
        self.runs: list[Object] = []
        self.progress: dict[str, Progress] = {}
        self.elections: deque[Election] = deque(maxlen=ENTRIES_MAX)
        self.api_probe, self.store_probe = Probe("API server"), Probe("Store")
        self.writes, self.ready_pods = Series(), Series()
        self._disturbances = Spans()
        self._leaders: dict[str, Election] = {}

    def without_history(self) -> State:
        """Return a copy of the state without its timeline, for resuming after monitoring was
        paused.
        """
        fresh = State()
        fresh.components, fresh.peer_addresses = self.components, self.peer_addresses
        fresh.supervisor, fresh.runs = self.supervisor, self.runs
        return fresh

    def record_components(self, now_s: float) -> None:
        """Record the components' current readiness, active faults and leaders in the timeline."""
        holding = {}
        for name, entry in self.components.items():
            if not entry["ready"]:
                holding["Not ready", name] = entry.get("detail") or entry["phase"]
        for fault in active_faults.collect(self.components):
            holding |= {(fault.action, name): "" for name in sorted(fault.pods or fault.components)}
        self._disturbances.update(holding, now_s)
        for kind in ("scheduler", "controller-manager"):
            known = self._leaders[kind].leader if kind in self._leaders else None
            if leader := targets.new_leader(self.components, kind, known):
                self._elected(kind, leader, 0, now_s)

    def record_member(self, name: str, status: MemberStatus, now_s: float) -> None:
        member = self.members.setdefault(name, Member())
        member.status = status
        member.freshness.succeeded(now_s)
        known = self._leaders.get("store")
        if status.leader == name and (known is None or status.term > known.term):
            self._elected("store", name, status.term, now_s)

    def _elected(self, kind: str, leader: str, term: int, now_s: float) -> None:
        previous = self._leaders[kind].leader if kind in self._leaders else ""
        self._leaders[kind] = election = Election(now_s, kind, leader, previous, term)
        if previous:
            self.elections.append(election)

    def faults(self, now_s: float) -> list[active_faults.ActiveFault]:
        """Return the faults that are known to be active now."""
        return active_faults.collect(self.components if self.supervisor.is_current(now_s) else {})

    def store_leader(self, now_s: float) -> MemberStatus | None:
        """Return the status of the responding store leader with the highest term, if there is
        one.
        """
        members = (each for each in self.members.values() if each.freshness.is_current(now_s))
        current = [each.status for each in members if each.status]
        term = max((status.term for status in current), default=0)
        return next((s for s in current if s.leader == s.name and s.term == term), None)

    def timeline(self, now_s: float) -> Timeline:
        """Return the recent history up to `now_s`, in the format of an experiment's result."""
        start_s = now_s - WINDOW_S
        leaders = [{"kind": kind, "name": "", "atSeconds": 0} for kind in targets.LED]
        leaders += [
            {"kind": each.kind, "name": each.leader, "atSeconds": each.at_s - start_s}
            for each in self.elections
            if each.at_s > start_s
        ]
        lanes = {
            "figures": {"seconds": WINDOW_S},
            "faults": [*self._disturbances_since(start_s)],
            "checks": [self.store_probe.as_check(start_s), self.api_probe.as_check(start_s)],
            "leaders": leaders,
            "events": [
                {"atSeconds": min(each.at_s - start_s, WINDOW_S), "type": "Warning",
                 "reason": each.reason, "object": each.about, "message": each.message}
                for each in self.objects.warnings.values()
                if each.at_s > start_s
            ],
        }  # fmt: skip
        return cast(Timeline, lanes)  # The chart does not need the other keys of the records.

    def _disturbances_since(self, start_s: float) -> Iterable[Object]:
        spans = [each for each in self._disturbances.all if each[2].end_s > start_s]
        lanes = Counter(condition for condition, _ in {each[:2] for each in spans})
        for condition, name, span in spans:
            place = condition + name * (lanes[condition] <= LANES_MAX)
            yield _period(span, start_s) | {"action": condition, "place": place, "targets": [name]}
