"""The published measurements come from one run, and show where raykube is slowest."""

from __future__ import annotations

import json
import re
import shlex
import shutil
from dataclasses import replace
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import pytest

from release import benchmarks, measurements, publishing, upstream_results
from release.benchmarks import API, BENCHMARKS, CAPACITY, EVERYDAY, STORE, UNLIMITED
from release.runner import NOT_RUN, RECORD, Runner, Stage, Step
from release.stages import ROOT

HOST = dict.fromkeys(["cpu", "cores", "memory_gb", "python", "ray", "etcd", "kubernetes"], 2)
UPSTREAM = {name: Stage(name, [Step("true")]) for name in upstream_results.STAGES}
CONFORMANCE = UPSTREAM["conformance"]
# The entries have the form that Ginkgo 2 writes.
JUNIT = """<testsuites><testsuite>
<testcase name="[SynchronizedBeforeSuite]" status="passed"/>
<testcase name="[It] serves a, b" status="passed"/>
<testcase name="[It] excluded" status="skipped"><skipped message="skipped"/></testcase>
<testcase name="[It] resizes" status="skipped"><skipped message="skipped - needs v2"/></testcase>
<testcase name="[It] hangs" status="timedout"><failure type="timedout"/></testcase>
</testsuite></testsuites>"""
SELECTED = """<testsuites><testsuite>
<testcase name="[It] serves a, b" status="passed"/>
<testcase name="[It] mounts NFS" status="passed"/>
<testcase name="[It] mounts NFS slowly" status="skipped"><skipped message="skipped"/></testcase>
</testsuite></testsuites>"""


def row(name: str, unit: str, own: float, peer: float | None, **facts: Any) -> dict[str, Any]:
    return {"figure": name, "unit": unit, "raykube": own, "peer": peer, **facts}


def outputs(*api_rows: dict[str, Any]) -> list[str]:
    rows = {each: [row("puts", "per_s", 2004, 1000)] for each in BENCHMARKS}
    for each, peer_s in ((EVERYDAY, 8), (UNLIMITED, 4)):
        rows[each] = [row("<a> Job", "s", 2, peer_s), row("CPU time: <a> Job", "s", 3, 5)]
    rows[API] += api_rows
    rows[STORE].append(row("memory per member", "MB", 700, 300, value_bytes=256))
    rows[CAPACITY] = [
        row("p99", "s", 0.5, None, limit=1, nodes=5, pods=10, verdict="Passed"),
        row("lists", "s", 60, None, limit=30, nodes=5, pods=1000, verdict="Failed"),
        row("failed requests", "%", 9, None, limit=0, nodes=5, pods=1000, verdict="Failed"),
    ]
    return ["\n".join(["a log", *map(json.dumps, [*own, {"host": HOST}])]) for own in rows.values()]


def run(runner: Runner, stage: Stage) -> None:
    for step in stage.steps:
        runner.run(stage, step)


def run_benchmarks(runner: Runner, *api_rows: dict[str, Any]) -> Stage:
    texts = enumerate(outputs(*api_rows))
    stage = Stage("benchmarks", [Step(f"echo {shlex.quote(text)} # {n}") for n, text in texts])
    run(runner, stage)
    publishing.save(runner, stage)
    return stage


def publish(runner: Runner, stage: Stage, note: str = "") -> tuple[str, str]:
    publishing.publish(runner, UPSTREAM | {"benchmarks": stage}, note)
    return (runner.root / "README.md").read_text(), (runner.root / measurements.PAGE).read_text()


@pytest.fixture
def runner(tmp_path: Path) -> Runner:
    (tmp_path / measurements.PAGE).parent.mkdir(parents=True)
    (tmp_path / RECORD).parent.mkdir(parents=True)
    (tmp_path / measurements.CHART).parent.mkdir()
    (tmp_path / "README.md").write_text((ROOT / "README.md").read_text())
    for stage in upstream_results.STAGES:
        (tmp_path / "results" / stage).mkdir(parents=True)
        (tmp_path / "results" / stage / "executable").write_text("v1.36.0\n0123\n")
        (tmp_path / "results" / stage / "junit_01.xml").write_text(JUNIT)
        (tmp_path / "results" / stage / "junit_selected_01.xml").write_text(SELECTED)
        (tmp_path / "results" / stage / "not-run.tsv").touch()
    return Runner(tmp_path, tmp_path / "results", "abc", print, ["old"])


@pytest.mark.parametrize("slow", [row("slow", "per s", 1, 4), row("slow", "us an object", 4, 1)])
def test_the_slowest_load_is_shown_among_many(runner: Runner, slow: dict[str, Any]) -> None:
    others = [row("gets", "ms", 1, 10), row("CPU of gets", "ms each", 9, 1), row("m", "MB", 1, 9)]
    readme, page = publish(runner, run_benchmarks(runner, *others * 50, slow))
    assert 'worst on "slow", with 0.25x the speed of kube-apiserver' in readme
    assert "0.25x to 10x (median 10x)" in readme
    assert re.search(r"\| slow \|.*\| 0.25x \|\n\| puts \| 2,000 per s \| 1,000 per s \| 2x", page)
    assert "Over 52 loads" in page
    assert len(page.split()) < 1000


def test_the_memory_of_the_store_is_shown_although_it_is_not_a_speed(runner: Runner) -> None:
    _, page = publish(runner, run_benchmarks(runner))
    assert "256-byte values add 700 MB to each member's memory, compared with 300 MB for" in page


def test_the_conditions_of_the_conformance_run_follow_its_result(runner: Runner) -> None:
    readme, page = publish(runner, run_benchmarks(runner), "The images were rebuilt.")
    assert "in this release. The images were rebuilt." in page
    assert "in this release. The images were rebuilt." in readme
    assert "commit" not in readme


def test_each_selected_upstream_test_is_published_with_its_result(runner: Runner) -> None:
    lines: list[str] = []
    run(runner, UPSTREAM["e2e"])
    publish(replace(runner, report=lines.append), run_benchmarks(runner))
    table = (runner.root / measurements.PAGE).with_name(upstream_results.TABLE).read_text()
    assert [line for line in table.splitlines() if line.startswith("e2e,")] == [
        "e2e,version,v1.36.0,sha256:0123",
        'e2e,passed,"serves a, b",',
        "e2e,not run,resizes,needs v2",
        "e2e,failed,hangs,timedout",
    ]
    assert (
        "e2e, with e2e.test v1.36.0: 1 passed, 1 failed, 1 not run\n  1 not run: needs v2" in lines
    )


def test_a_selected_test_that_the_host_cannot_run_is_reported_with_the_reason(
    runner: Runner,
) -> None:
    (runner.directory / "e2e" / "not-run.tsv").write_text("NFS|nfs\tno NFS\nmounts\tno mounts\n")
    outcomes = upstream_results.read(runner.directory, "e2e").outcomes
    assert [each for each in outcomes if "NFS" in each.test] == [
        upstream_results.Outcome("mounts NFS", NOT_RUN, "no NFS")
    ]


def test_the_results_of_upstream_tests_from_several_hosts_are_merged(runner: Runner) -> None:
    other_host = replace(runner, directory=runner.root / "other", commit="old")
    shutil.copytree(runner.directory, other_host.directory)
    shutil.rmtree(runner.directory / "e2e")
    run(other_host, UPSTREAM["e2e"])
    publishing.record(other_host, UPSTREAM)
    table = (runner.root / RECORD).with_name(upstream_results.TABLE)
    _, *recorded = table.read_text().splitlines()

    run(runner, CONFORMANCE)
    publishing.record(runner, UPSTREAM)
    _, *merged = table.read_text().splitlines()
    assert len(recorded) == 4
    assert merged == [line.replace("e2e", "conformance") for line in recorded] + recorded

    table.unlink()
    with pytest.raises(ValueError, match="has no tests of e2e"):
        publishing.record(runner, UPSTREAM)


def test_a_long_reason_for_not_running_a_test_is_shortened(runner: Runner) -> None:
    report = JUNIT.replace("needs v2", "x" * 10_000)
    (runner.directory / "e2e" / "junit_01.xml").write_text(report)
    outcomes = upstream_results.read(runner.directory, "e2e").outcomes
    assert [each.reason for each in outcomes if each.result == NOT_RUN] == ["x" * 200 + "..."]


@pytest.mark.parametrize("text", [None, JUNIT[:100], "<testsuites/>"])
def test_nothing_is_published_without_a_report_of_each_suite(
    runner: Runner, text: str | None
) -> None:
    run(runner, UPSTREAM["e2e-host"])
    path = runner.directory / "e2e-host" / "junit_01.xml"
    path.unlink()
    if text:
        path.write_text(text)
    with pytest.raises(ValueError, match=r"e2e-host has no .*--again"):
        publish(runner, run_benchmarks(runner))
    assert not (runner.root / measurements.PAGE).exists()


def test_everyday_tasks_have_cpu_times_and_bars_to_scale(runner: Runner) -> None:
    _, page = publish(runner, run_benchmarks(runner))
    assert "Job | 2 s | 8 s | 4x | 3 s | 5 s |" in page
    chart = ElementTree.parse(runner.root / measurements.CHART)
    widths = [float(bar.attrib["width"]) for bar in chart.iterfind("{*}g/{*}rect")]
    assert [width / widths[0] for width in widths] == [1, 4, 2]
    assert "<a> Job" in chart.getroot().itertext()


def test_the_published_tables_are_generated_from_the_raw_results() -> None:
    page = ROOT / measurements.PAGE
    rows = json.loads(page.with_name(publishing.RESULTS).read_bytes())["rows"]
    sections = [measurements.section(b, rows[b.title]) for b in BENCHMARKS if b.title in rows]
    table_row = re.compile(r"^\|.*", re.MULTILINE)
    assert table_row.findall(page.read_text()) == table_row.findall("\n".join(sections))


def test_the_capacity_is_the_largest_size_that_passed_and_the_page_has_all(runner: Runner) -> None:
    readme, page = publish(runner, run_benchmarks(runner))
    assert "| 10 pods on 5 simulated nodes, the largest measured size that met" in readme
    assert "| verdict | Passed | Failed |" in page
    assert "| p99 | 0.5 s | not measured | 1 s |" in page


def test_only_results_of_this_commit_are_published(runner: Runner) -> None:
    stage = run_benchmarks(runner)
    with pytest.raises(ValueError, match="no results for def"):
        publish(replace(runner, commit="def", earlier_commits=["abc"]), stage)
    assert "446" not in "".join(publish(runner, stage))
    run(replace(runner, commit="old"), CONFORMANCE)
    assert "as root. They ran at commit old, before" in publish(runner, stage)[0]
    run(runner, CONFORMANCE)
    assert "They ran at" not in publish(runner, stage)[0]
    assert [text.count("All 446") for text in publish(runner, stage)] == [1, 1]
    runner.fail(stage, stage.steps, "a repetition failed")
    with pytest.raises(ValueError, match="no results for abc"):
        publish(runner, stage)


def test_the_generated_page_has_the_sections_that_the_manual_links_to(runner: Runner) -> None:
    readme, page = publish(runner, run_benchmarks(runner))
    manual = readme + "".join(path.read_text() for path in (ROOT / "docs").rglob("*.md"))
    sections = {title.lower().replace(" ", "-") for title in re.findall("## (.+)", page)}
    assert set(re.findall(r"measurements\.md#([\w-]+)", manual)) == sections - {"conformance"}


@pytest.mark.parametrize(
    ("old", "new", "error"),
    [
        ('"cores": 2', '"cores": 4', "different hosts"),
        ('{"host"', "", "incomplete"),
        ('"peer": 1000', '"peer": null', "no results for its peer"),
    ],
)
def test_results_that_are_not_from_one_whole_run_are_rejected(
    old: str, new: str, error: str
) -> None:
    *others, last = outputs()
    with pytest.raises(ValueError, match=error):
        benchmarks.read([*others, last.replace(old, new)], "abc")


def test_a_release_needs_a_pass_of_every_stage_in_its_history(runner: Runner) -> None:
    stages = {name: Stage(name, [Step("true")]) for name in ("now", "before", "elsewhere", "never")}
    stages["broken"] = Stage("broken", [Step("false")])
    for name, commit in (("now", "abc"), ("before", "old"), ("elsewhere", "x"), ("broken", "abc")):
        run(replace(runner, commit=commit), stages[name])
    expected = "first: elsewhere (not run), never (not run), broken (failed)"
    with pytest.raises(ValueError, match=re.escape(expected)):
        publishing.require_stages(runner, stages.values())

    lines: list[str] = []
    passed = [stages["now"], stages["before"]]
    publishing.require_stages(replace(runner, report=lines.append), passed)
    assert lines == ["before was not repeated at this commit: it ran at old"]
