"""Writes the results of a release check to its record, and to the documentation."""

from __future__ import annotations

import json
from collections.abc import Iterable, Mapping
from pathlib import Path

from release import benchmarks, chart, measurements, upstream_results
from release.runner import PASSED, RECORD, Runner, Stage

RESULTS = "measurements.json"


def save(runner: Runner, stage: Stage) -> None:
    """Collect the results of the benchmarks from their logs."""
    path = runner.directory / RESULTS
    path.unlink(missing_ok=True)
    outputs = [runner.log(stage, step).read_text(errors="replace") for step in stage.steps]
    path.write_text(json.dumps(benchmarks.read(outputs, runner.commit)._asdict(), indent=1) + "\n")


def require_stages(runner: Runner, stages: Iterable[Stage]) -> None:
    """Report the stages that were not repeated. Raises ValueError unless all have passed.

    A late fix affects only some stages, so a pass at an earlier commit of this release counts.
    """
    results = {stage.name: runner.result(stage) for stage in stages}
    missing = [f"{name} ({each.status})" for name, each in results.items() if each.status != PASSED]
    if missing:
        raise ValueError(f"these stages must pass first: {', '.join(missing)}")
    for name, result in results.items():
        earlier = [commit[:8] for commit in result.commits if commit != runner.commit]
        if earlier:
            runner.report(f"{name} was not repeated at this commit: it ran at {', '.join(earlier)}")


def record(runner: Runner, stages: Mapping[str, Stage]) -> None:
    """Add this host's results to the record, from which a check on another host continues."""
    path = runner.root / RECORD
    texts = {
        path: runner.format_record(stages.values()),
        path.with_name(upstream_results.TABLE): _format_upstream_tests(runner, stages),
    }
    _write(runner, texts)


def publish(runner: Runner, stages: Mapping[str, Stage], note: str = "") -> None:
    """Rewrite the page and the README. Raises ValueError without results for this commit."""
    path = runner.directory / RESULTS
    results = benchmarks.Results(**json.loads(path.read_bytes())) if path.exists() else None
    is_measured = runner.has_passed_now(stages["benchmarks"])
    if not is_measured or results is None or results.commit != runner.commit:
        raise ValueError(f"there are no results for {runner.commit[:8]}: run the stage benchmarks")
    conformance = f"{_describe_conformance(runner, stages['conformance'])} {note}".strip()
    readme = runner.root / "README.md"
    page = runner.root / measurements.PAGE
    texts = {
        readme: measurements.readme(readme.read_text(), results, conformance),
        page: measurements.page(results, conformance),
        page.with_name(RESULTS): path.read_text(),
        runner.root / measurements.CHART: chart.everyday(results),
        page.with_name(measurements.RECORD_NAME): runner.format_record(stages.values()),
        page.with_name(upstream_results.TABLE): _format_upstream_tests(runner, stages),
    }
    _write(runner, texts)


def _describe_conformance(runner: Runner, stage: Stage) -> str:
    result = runner.result(stage)
    text = measurements.CONFORMANCE[result.status]
    if result.status == PASSED and not runner.has_passed_now(stage):
        commit = result.commits[0][:8]
        return f"{text} They ran at commit {commit}, before this release's last fixes."
    return text


def _format_upstream_tests(runner: Runner, stages: Mapping[str, Stage]) -> str:
    """Return the table of Kubernetes' tests in the stages that have passed."""
    table = (runner.root / RECORD).with_name(upstream_results.TABLE)
    reports = []
    for stage in (stages[name] for name in upstream_results.STAGES):
        if runner.result(stage).status != PASSED:
            continue
        if runner.has_run_here(stage):
            report = upstream_results.read(runner.directory, stage.name)
        else:
            report = upstream_results.read_table(table, stage.name)
        runner.report("\n".join(upstream_results.summarize(report)))
        reports.append(report)
    return upstream_results.format_table(reports)


def _write(runner: Runner, texts: Mapping[Path, str]) -> None:
    for path, text in texts.items():
        path.parent.mkdir(exist_ok=True)
        path.write_text(text)
        runner.report(f"wrote {path}")
