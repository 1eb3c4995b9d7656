"""Formats results as rows for a terminal and as JUnit XML. This module does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from xml.etree import ElementTree

from cluster.lab.chaos.faults import evidence
from cluster.lab.chaos.verdict import FAILED, UNDECIDED, Row

_NOT_XML = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")
FAULTS_SHOWN = 20


def check_result(check: Row) -> str:
    """Summarize a check's result in a few words. Results from older releases lack some keys."""
    if not check.get("heldBefore", True):
        return "did not hold before the faults"
    if check.get("heldAtEnd") is False:
        return "does not hold at the end"
    if check["broken"]:
        return "failed"
    if check.get("doubts"):
        return "undecided"
    if check.get("failing"):
        return "failing"
    return "held" if check["answers"] else "not probed"


def longest_outage(check: Row) -> str:
    """Format the bounds of a check's longest outage, unless the check never recovered."""
    if (
        check["failures"] == check["answers"]
        or check.get("atEnd")
        or check.get("heldAtEnd") is False
    ):
        return ""
    least_s = check["longestOutageSeconds"]
    most_s = check.get("longestOutageAtMostSeconds", least_s)
    if check.get("failing"):
        return f"over {least_s:g} s"
    return f"{least_s:g} to {most_s:g} s" if least_s else f"at most {most_s:g} s"


def fault_scope(fault: Row, most: int) -> str:
    """Name a fault's targets, and the other side of a partition."""
    sides: dict[tuple[str, ...], list[str]] = {}
    for name, others in sorted(fault.get("cuts", {}).items()):
        sides.setdefault(tuple(sorted(others)), []).append(name)
    pairs = [(names, [*others]) for others, names in sides.items()][
        : 1 if len(sides) == 2 else most
    ]
    word = " from " if fault["action"] == "Partition" else " to "
    return "; ".join(
        word.join(evidence.listed(names, most) for names in pair if names)
        for pair in pairs or [(fault["targets"], fault.get("peers", []))]
    )


def fault_result(fault: Row) -> str:
    """Describe a fault's observed effects, or the reason why there were none."""
    parts = [evidence.describe(fault), fault["problem"], *evidence.shortcomings(fault)]
    if early := [f"{name} at {s:.1f} s" for name, s in evidence.early_ends(fault).items()]:
        parts.append(f"last in force on {evidence.listed(early, 3)}")
    return "; ".join(filter(None, parts))


def objective_result(row: Row) -> str:
    unknown = "not measured" if row["measured"] is None else "undecided"
    return {True: "met", False: "missed", None: unknown}[row["met"]]


def rows(result: Row) -> Iterator[tuple[str, str]]:
    """Yield the summary of a run as pairs of a label and a value."""
    yield "verdict", result["verdict"] + (" (baseline, no faults)" * bool(result.get("baseline")))
    yield from (("", reason) for reason in result["reasons"])
    yield from (("warning", text) for text in result["warnings"])
    for history in result.get("histories", ()):
        yield "workload", f"{history['name']}: {history['summary']}"
    for check in result["checks"]:
        text = check_result(check)
        if check["answers"]:
            text += f"; {check['failures']} of {check['answers']} probes failed"
        if outage := longest_outage(check):
            text += f"; longest outage {outage}"
        for row in check.get("objectives", ()):
            text += f"; {row['name']} {row['measured']:g} {row['unit']}"
        yield "check", f"{check['name']}: {text}"
    for fault in result["faults"][:FAULTS_SHOWN]:
        what = f"{fault['action']} {fault_scope(fault, 3)}".rstrip()
        yield "fault", f"{what} at {fault['atSeconds']:.1f} s ({fault_result(fault)})"
    if (more := len(result["faults"]) - FAULTS_SHOWN) > 0:
        yield "", f"and {more} more faults"
    if result["hasLoad"]:
        yield from _load_rows(result)


def _load_rows(result: Row) -> Iterator[tuple[str, str]]:
    figures = result["figures"]
    lost, recovery_s = figures["lostWrites"], figures["wholeAgainAfterSeconds"]
    yield "control plane", ""
    yield (
        "  writes acknowledged",
        f"{figures['acknowledgedWrites']} ({figures['writesPerSecond']}/s)",
    )
    yield "  writes lost", "unknown" if lost is None else str(lost)
    yield "  outcome unknown", str(figures["unknownWrites"])
    yield "  wrong responses", str(result["wrongAnswers"])
    yield "  longest outage", f"{figures['longestOutageSeconds']} s"
    yield "  latency p50, p99", f"{figures['p50Milliseconds']} ms, {figures['p99Milliseconds']} ms"
    yield "  recovery time", "unknown" if recovery_s is None else f"{recovery_s} s"


def junit(results: Sequence[Row]) -> bytes:
    """Return JUnit XML with one test suite per run.

    Failed maps to a failure, Undecided to an error.
    """
    suites = []
    for result in results:
        seconds, warnings = result["figures"].get("seconds") or 0, result.get("warnings", ())
        suites.append(suite := junit_suite(result["experiment"], seconds, _cases(result), warnings))
        suite.set("timestamp", result["started"].replace(" ", "T"))
        suite.insert(0, properties := ElementTree.Element("properties"))
        ElementTree.SubElement(
            properties, "property", name="command", value=_text(result["command"])
        )
    return junit_document(suites)


def junit_suite(
    name: str, seconds: float, cases: Iterable[tuple[str, str, str]], warnings: Sequence[str]
) -> ElementTree.Element:
    """Return a test suite, from the title, outcome tag and message of each test case."""
    suite = ElementTree.Element("testsuite", name=_text(name), time=str(seconds))
    for title, outcome, message in cases:
        case = ElementTree.SubElement(suite, "testcase", classname=_text(name), name=_text(title))
        if outcome:
            ElementTree.SubElement(case, outcome, message=_text(message)).text = _text(message)
    if warnings:
        ElementTree.SubElement(suite, "system-err").text = _text("\n".join(warnings))
    return suite


def junit_document(suites: Sequence[ElementTree.Element]) -> bytes:
    root = ElementTree.Element("testsuites", name="raykube")
    root.extend(suites)
    for element in [root, *root]:
        for count, tag in (("tests", "testcase"), ("failures", "failure"), ("errors", "error")):
            element.set(count, str(len(element.findall(f".//{tag}"))))
    ElementTree.indent(root)
    content: bytes = ElementTree.tostring(root, "utf-8", xml_declaration=True)
    return content


def _cases(result: Row) -> Iterator[tuple[str, str, str]]:
    """Yield the title, XML outcome tag and message of each test case.

    The tag is empty for a pass.
    """
    tags = {FAILED: "failure", UNDECIDED: "error"}
    yield "verdict", tags.get(result["verdict"], ""), "\n".join(result["reasons"])
    for row in result.get("histories", ()):
        yield f"workload {row['name']}", tags.get(row["verdict"], ""), "\n".join(row["reasons"])
    for check in result["checks"]:
        outcome = "error" if check.get("doubts") or not check["answers"] else ""
        if check["broken"]:
            outcome = "failure" if result["verdict"] == FAILED else "error"
        details = "; ".join(filter(None, (check["lastProblem"], *check.get("doubts", ()))))
        yield f"check {check['name']}", outcome, f"{check_result(check)}: {details}"
    for row in result["objectives"]:
        outcome = {True: "", False: "failure", None: "error"}[row["met"]]
        message = (
            f"{objective_result(row)}: {row['measured']} (limit: {row['limit']} {row['unit']})"
        )
        yield f"objective {row['name']}", outcome, message
    doubts: dict[str, list[str]] = {}
    for fault in result["faults"]:
        title = f"fault {fault['place']} ({fault['action']}) took effect"
        doubts.setdefault(title, []).extend(filter(None, [evidence.doubt(fault)]))
    for title, found in doubts.items():
        yield title, "error" if found else "", "\n".join(found[:FAULTS_SHOWN])


def _text(text: str) -> str:
    """Replace the characters that XML cannot contain, such as the escape codes of a command."""
    return _NOT_XML.sub("\ufffd", text)
