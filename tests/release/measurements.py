"""Writes the page of measurements and the README's summary. This module does no I/O."""

from __future__ import annotations

import statistics
from collections.abc import Iterable, Sequence

from release.benchmarks import (
    API,
    BENCHMARKS,
    CAPACITY,
    EVERYDAY,
    KINDS,
    PROFILES,
    SCHEDULER,
    STARTUP,
    STORE,
    UNLIMITED,
    Benchmark,
    Results,
    Row,
    is_compared,
    speed,
)
from release.runner import FAILED, NOT_RUN, PASSED
from release.upstream_results import TABLE

PAGE = "docs/reference/measurements.md"
RECORD_NAME = "release-check.json"
CHART = "docs/pictures/everyday.svg"
BEGIN, END = "<!-- measurements -->", "<!-- /measurements -->"
LOADS_SHOWN = 8
_UPSTREAM = (EVERYDAY, UNLIMITED, API, KINDS, SCHEDULER, STORE)
CONFORMANCE = {
    PASSED: "All 446 conformance tests of Kubernetes 1.36 pass on a two-node cluster, as root.",
    FAILED: "Kubernetes' conformance tests do not all pass in this release.",
    NOT_RUN: "Kubernetes' conformance tests were not run in this release.",
}
_UNITS = {"per_s": "per s", "pods_per_s": "pods/s", "us an object": "µs per object"}


def page(results: Results, conformance: str) -> str:
    """Return Markdown. `conformance` describes the result of that stage at the same commit."""
    host = (
        "The host had {cores} cores ({cpu}), {memory_gb} GB of memory, Python {python} and Ray "
        "{ray}. It was idle before each benchmark, except for the peer's control plane, and also "
        "ran the load generator. The peers were Kubernetes {kubernetes} and, for the store, etcd "
        "{etcd}, at raykube's CPU priority."
    ).format_map(results.host)
    paragraphs = [
        "# Measurements",
        f"`scripts/release-check` measured these results at commit {results.commit[:8]}. {host}",
        "A speed above 1x means that raykube is faster. [The raw results](measurements.json) have "
        "all loads, with CPU time and memory. `scripts/bench` lists further benchmarks.",
        "## Conformance",
        f"{conformance} The command is `scripts/release-check conformance`. "
        f"[The full results]({TABLE}) have the suite's version and each test's result. "
        f"[The record of the release check]({RECORD_NAME}) has the commit of each other step.",
    ]
    for benchmark in BENCHMARKS:
        paragraphs += [f"## {benchmark.title}", f"`{benchmark.command}` {benchmark.method}"]
        paragraphs.append(section(benchmark, results.rows[benchmark.title]))
    return "\n\n".join(paragraphs) + "\n"


def readme(text: str, results: Results, conformance: str) -> str:
    """Replace the README's summary. Raises ValueError if its markers are missing."""
    before, _, rest = text.partition(BEGIN)
    _, marker, after = rest.partition(END)
    if not marker:
        raise ValueError(f"README.md has no place for the results: add {BEGIN} and {END}")
    rows = results.rows
    summaries = {
        STARTUP: "; ".join(f"{row['figure']}: {_value(row)}" for row in rows[STARTUP.title]),
        CAPACITY: _capacity_summary(rows[CAPACITY.title]),
        **{each: f"{_range(rows[each.title])} the speed of {each.peer}" for each in _UPSTREAM},
        PROFILES: f"{_range(rows[PROFILES.title])} of root's throughput to a Redis pod",
    }
    summaries[SCHEDULER] += " in a burst, during which raykube defers most Events"
    worst, peer = min(
        ((_slowest_first(rows[each.title])[0], each.peer) for each in _UPSTREAM),
        key=lambda pair: speed(pair[0]),
    )
    paragraphs = [
        f"{conformance} These results were [measured]({PAGE}) on {results.host['cores']} cores "
        f"({results.host['cpu']}) that also ran the load generator.",
        _table(["measurement", "result"], ([_link(b), cell] for b, cell in summaries.items())),
        f'Compared with upstream, raykube does worst on "{_name(worst)}", with '
        f"{_times(speed(worst))} the speed of {peer}.",
    ]
    return "\n\n".join([before + BEGIN, *paragraphs, END + after])


def section(benchmark: Benchmark, rows: Sequence[Row]) -> str:
    if benchmark is CAPACITY:
        return _capacity(rows)
    if benchmark in (EVERYDAY, UNLIMITED):
        return _tasks(benchmark, rows)
    if not benchmark.peer:
        return _table(["measurement", "result"], ([_name(row), _value(row)] for row in rows))
    if benchmark is STORE:
        return "\n\n".join([_speeds(benchmark, rows), *_store_memory(rows)])
    return _speeds(benchmark, rows)


def _speeds(benchmark: Benchmark, rows: Sequence[Row]) -> str:
    loads = _slowest_first(rows)
    cells = [[_name(row), _value(row), _value(row, "peer"), _times(speed(row))] for row in loads]
    table = _table(["load", "raykube", benchmark.peer, "speed"], cells[:LOADS_SHOWN])
    if len(loads) <= LOADS_SHOWN:
        return table
    return (
        f"Over {len(loads)} loads, the median speed is "
        f"{_times(statistics.median(map(speed, loads)))} and the highest is "
        f"{_times(speed(loads[-1]))}. raykube does worst on these:\n\n{table}"
    )


def _tasks(benchmark: Benchmark, rows: Sequence[Row]) -> str:
    by_name = {row["figure"]: row for row in rows}
    cells = []
    for row in filter(is_compared, rows):
        cpu = by_name[f"CPU time: {row['figure']}"]
        times = [_value(row), _value(row, "peer"), _times(speed(row))]
        cells.append([_name(row), *times, _value(cpu), _value(cpu, "peer")])
    return _table(
        ["task", "raykube", benchmark.peer, "speed", "CPU time", "peer's CPU time"], cells
    )


def _store_memory(rows: Sequence[Row]) -> list[str]:
    """Describe the store's memory, which the table omits because it is not a speed."""
    return [
        f"A million keys with {row['value_bytes']}-byte values add {_value(row)} to each member's "
        f"memory, compared with {_value(row, 'peer')} for {STORE.peer}."
        for row in rows
        if row["unit"] == "MB" and row["peer"]
    ]


def _capacity(rows: Sequence[Row]) -> str:
    verdicts = _verdicts(rows)
    values = {(row["figure"], _size(row)): _value(row) for row in rows}
    limits = {row["figure"]: _value(row, "limit") if "limit" in row else "" for row in rows}
    cells = [
        [name, *(values.get((name, size), "not measured") for size in verdicts), limit]
        for name, limit in limits.items()
    ]
    head = ["measurement", *verdicts, "objective"]
    return _table(head, [*cells, ["verdict", *verdicts.values(), ""]])


def _capacity_summary(rows: Sequence[Row]) -> str:
    """Return the largest size that has passed. The page has the sizes that have not."""
    passed = [row for row in rows if row["verdict"] == "Passed"]
    if not passed:
        return "none of the measured sizes met the scalability objectives"
    largest = max(passed, key=lambda row: (row["pods"], row["nodes"]))
    return f"{_size(largest)}, the largest measured size that met the scalability objectives"


def _verdicts(rows: Sequence[Row]) -> dict[str, str]:
    return {_size(row): row["verdict"] for row in rows}


def _size(row: Row) -> str:
    return f"{row['pods']:,} pods on {row['nodes']:,} simulated nodes"


def _slowest_first(rows: Sequence[Row]) -> list[Row]:
    return sorted(filter(is_compared, rows), key=speed)


def _range(rows: Sequence[Row]) -> str:
    loads = _slowest_first(rows)
    median = statistics.median(map(speed, loads))
    return f"{_times(speed(loads[0]))} to {_times(speed(loads[-1]))} (median {_times(median)})"


def _name(row: Row) -> str:
    conditions = (f"{row[key]:,} {key}" for key in ("clients", "keys") if key in row)
    return ", ".join([row["figure"].removeprefix("cluster: "), *conditions])


def _value(row: Row, side: str = "raykube") -> str:
    return f"{_rounded(row[side], 3)} {_UNITS.get(row['unit'], row['unit'])}"


def _times(ratio: float) -> str:
    return f"{_rounded(ratio, 2)}x"


def _rounded(value: float, digits: int) -> str:
    return f"{float(f'{value:.{digits}g}'):,.10g}"


def _link(benchmark: Benchmark) -> str:
    return f"[{benchmark.title}]({PAGE}#{benchmark.title.lower().replace(' ', '-')})"


def _table(head: Sequence[str], rows: Iterable[Sequence[str]]) -> str:
    first, *others = (f"| {' | '.join(cells)} |" for cells in (head, *rows))
    return "\n".join([first, "|---" * len(head) + "|", *others])
