"""Writes verdicts as JUnit XML, with a test case for each claim. This module does no I/O."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Sequence
from xml.etree import ElementTree

from cluster.lab.results.claims import FAILED, UNDECIDED
from cluster.lab.results.records import Decision, Result

_NOT_XML = re.compile("[^\t\n\r\x20-\ud7ff\ue000-\ufffd\U00010000-\U0010ffff]")
_TAGS = {FAILED: "failure", "refuted": "failure", UNDECIDED: "error", "unproved": "error"}
Case = tuple[str, str, str]
"""A title, the tag of the outcome (empty for a pass), and a message."""


def of_results(results: Sequence[Result]) -> bytes:
    """Return a document with one test suite per run."""
    suites = []
    for result in results:
        workloads = [_verdict(f"workload {w['name']}", w) for w in result.get("histories", ())]
        seconds = result["figures"].get("seconds") or 0
        run = suite(result["experiment"], seconds, [*cases(result), *workloads], result["warnings"])
        run.set("timestamp", result["started"].replace(" ", "T"))
        run.insert(0, properties := ElementTree.Element("properties"))
        command = _text(result["command"])
        ElementTree.SubElement(properties, "property", name="command", value=command)
        suites.append(run)
    return document(suites)


def cases(decision: Decision) -> Iterator[Case]:
    yield _verdict("verdict", decision)
    for claim in decision["claims"]:
        yield claim["claim"], _TAGS.get(claim["state"], ""), "\n".join(claim["evidence"])


def _verdict(title: str, decision: Decision) -> Case:
    return title, _TAGS.get(decision["verdict"], ""), "\n".join(decision["reasons"])


def suite(
    name: str, seconds: float, tests: Iterable[Case], warnings: Sequence[str] = ()
) -> ElementTree.Element:
    element = ElementTree.Element("testsuite", name=_text(name), time=str(seconds))
    for title, outcome, message in tests:
        case = ElementTree.SubElement(element, "testcase", classname=_text(name), name=_text(title))
        if outcome:
            ElementTree.SubElement(case, outcome, message=_text(message)).text = _text(message)
    if warnings:
        ElementTree.SubElement(element, "system-err").text = _text("\n".join(warnings))
    return element


def document(suites: Sequence[ElementTree.Element]) -> bytes:
    root = ElementTree.Element("testsuites", name="raykube")
    root.extend(suites)
    for element in [root, *root]:
        for count, tag in (("tests", "testcase"), ("failures", "failure"), ("errors", "error")):
            element.set(count, str(len(element.findall(f".//{tag}"))))
    ElementTree.indent(root)
    content: bytes = ElementTree.tostring(root, "utf-8", xml_declaration=True)
    return content


def _text(text: str) -> str:
    """Replace the characters that XML cannot contain, such as the escape codes of a command."""
    return _NOT_XML.sub("\ufffd", text)
