"""Reads the result of each of Kubernetes' tests from the reports that `upstream.sh` saves."""

from __future__ import annotations

import csv
import io
import re
from collections import Counter
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from xml.etree import ElementTree

from release.runner import FAILED, NOT_RUN, PASSED

STAGES = ("conformance", "e2e", "e2e-network", "e2e-host")
"""The stages that run `e2e.test`."""
TABLE = "upstream-tests.csv"
_TEST_PREFIX = "[It] "  # The report also has the suite's setup and cleanup.
_REASON_PREFIX = "skipped - "
_REASON_CHARS_MAX = 200  # One test's reason contains the whole API discovery document.


@dataclass(frozen=True)
class Outcome:
    test: str
    result: str
    reason: str = ""


@dataclass(frozen=True)
class Report:
    stage: str
    version: str
    sha256: str
    """The digest of `e2e.test`, since a build from source may have no version."""
    outcomes: list[Outcome]


def read(results: Path, stage: str) -> Report:
    """Read a stage's report. Raises ValueError if it is missing, damaged or empty."""
    directory = results / stage
    try:
        version, sha256 = (directory / "executable").read_text().splitlines()
        cases = ElementTree.parse(directory / "junit_01.xml").iter("testcase")
        excluded = _read_excluded(directory)
    except (OSError, ValueError, ElementTree.ParseError) as error:
        raise ValueError(f"{stage} has no report ({error}): repeat it with --again") from None
    outcomes = [outcome for outcome in map(_read_outcome, cases) if outcome]
    if not outcomes:
        raise ValueError(f"the report of {stage} has no tests: repeat it with --again")
    return Report(stage, version, sha256, outcomes + excluded)


def _read_excluded(directory: Path) -> list[Outcome]:
    """Return the stage's tests that do not apply to raykube or need a feature the host lacks."""
    lines = (directory / "not-run.tsv").read_text().splitlines()
    reasons = dict(line.split("\t") for line in lines)
    # A dry run reports each selected test as passed.
    cases = ElementTree.parse(directory / "junit_selected_01.xml").iter("testcase")
    excluded = []
    for outcome in filter(None, map(_read_outcome, cases)):
        for pattern, reason in reasons.items():
            if re.search(pattern, outcome.test):
                excluded.append(Outcome(outcome.test, NOT_RUN, reason))
                break
    return excluded


def read_table(path: Path, stage: str) -> Report:
    """Read a stage's report from the output of `format_table`. Raises ValueError without one."""
    rows = csv.reader(io.StringIO(path.read_text() if path.exists() else ""))
    own_rows = [row[1:] for row in rows if row[:1] == [stage]]
    if len(own_rows) < 2:
        raise ValueError(f"{path.name} has no tests of {stage}: repeat that stage with --again")
    (_, version, digest), *tests = own_rows
    outcomes = [Outcome(test, result, reason) for result, test, reason in tests]
    return Report(stage, version, digest.removeprefix("sha256:"), outcomes)


def _read_outcome(case: ElementTree.Element) -> Outcome | None:
    """Return None for an entry that is not a test, or that the stage did not select."""
    name = case.attrib["name"]
    if not name.startswith(_TEST_PREFIX):
        return None
    test = name.removeprefix(_TEST_PREFIX)
    status = case.attrib["status"]
    if status == "passed":
        return Outcome(test, PASSED)
    skipped = case.find("skipped")
    if skipped is None:
        return Outcome(test, FAILED, status)
    message = skipped.attrib["message"]
    # A test that skips itself gives a reason. One that a filter excludes does not.
    if not message.startswith(_REASON_PREFIX):
        return None
    reason = message.removeprefix(_REASON_PREFIX)
    if len(reason) > _REASON_CHARS_MAX:
        reason = f"{reason[:_REASON_CHARS_MAX]}..."
    return Outcome(test, NOT_RUN, reason)


def summarize(report: Report) -> list[str]:
    """Return lines with the totals, and with each reason why tests were not run."""
    counts = Counter(outcome.result for outcome in report.outcomes)
    totals = ", ".join(f"{counts[result]} {result}" for result in (PASSED, FAILED, NOT_RUN))
    reasons = Counter(each.reason for each in report.outcomes if each.result == NOT_RUN)
    lines = [f"{report.stage}, with e2e.test {report.version}: {totals}"]
    lines += [f"  {count} not run: {reason}" for reason, count in reasons.most_common()]
    return lines


def format_table(reports: Iterable[Report]) -> str:
    text = io.StringIO()
    writer = csv.writer(text, lineterminator="\n")
    writer.writerow(["stage", "result", "test", "reason"])
    for report in reports:
        writer.writerow([report.stage, "version", report.version, f"sha256:{report.sha256}"])
        for outcome in report.outcomes:
            writer.writerow([report.stage, outcome.result, outcome.test, outcome.reason])
    return text.getvalue()
