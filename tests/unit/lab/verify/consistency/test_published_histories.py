"""The checkers agree with the verdicts that Porcupine and Elle have published.

RAYKUBE_HISTORIES names a directory with checkouts of anishathalye/porcupine, jepsen-io/elle and
ligurio/elle-cli.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from cluster.lab.verify.consistency import list_append, registers
from cluster.lab.verify.consistency.operations import Operation
from raftstore.verify import search

ROOT = Path(os.environ.get("RAYKUBE_HISTORIES", ""))
pytestmark = [pytest.mark.more, pytest.mark.needs("published-histories")]
OUTCOMES = {":ok": "ok", ":fail": "failed", ":info": "unknown"}
CLASSES = {
    ":G0": "G0", ":G1": "G[01]", ":G2": "G[2-]", ":G-single": "G-single", ":dirty-update": "G1a",
    ":internal": "internal",
}  # fmt: skip
"""Our anomalies for the classes that Elle's tests can select instead of a model."""


def read_edn(text: str) -> list[Any]:
    """Parse EDN or Clojure. Lists become tuples, and strings keep their quotes."""
    stack: list[list[Any]] = [[]]
    for token in re.findall(r';.*|"(?:\\.|[^"\\])*"|#?[({\[]|[)}\]]|[^\s,(){}\[\]]+', text):
        if token.lstrip("#") in ("(", "{", "["):
            stack.append([token])
        elif token in (")", "}", "]"):
            kind, *items = stack.pop()
            pairs = zip(map(str, items[::2]), items[1::2], strict=False)
            stack[-1].append(dict(pairs) if kind == "{" else tuple(items) if kind == "(" else items)
        elif token[0] not in ";'":
            stack[-1].append(int(token) if token.isdigit() else None if token == "nil" else token)
    return stack[0]


def paired(events: list[Any]) -> Iterator[tuple[Any, Any, int, int]]:
    """Yield each invocation and its completion, with their positions."""
    pending: dict[int, list[int]] = {}
    for end, event in enumerate(events):
        waiting = pending.setdefault(event[":process"], [])
        if event[":type"] == ":invoke":
            waiting.append(end)
        else:
            start = waiting.pop(0) if waiting else end
            yield events[start], event, start, end
    for start in (each for waiting in pending.values() for each in waiting):
        yield events[start], events[start] | {":type": ":info"}, start, start


def test_porcupines_histories_of_etcd() -> None:
    source = (ROOT / "porcupine/porcupine_test.go").read_text()
    labels = re.findall(r"checkJepsen\(t, (\d+), (\w+)\)", source)
    assert len(labels) == 102
    for number, label in labels:
        log = (ROOT / f"porcupine/test_data/jepsen/etcd_{number:0>3}.log").read_text()
        names = ":process", ":type", ":f", ":value"
        events = [dict(zip(names, read_edn(row)[3:], strict=True)) for row in log.splitlines()]
        history = []
        for call, response, *times in paired(events):
            function, outcome = call[":f"][1:], OUTCOMES[response[":type"]]
            arguments = ["k", *(call[":value"] if function == "cas" else [call[":value"]])]
            result = response[":value"] if function == "read" else outcome == "ok"
            history.append(Operation(0, function, arguments, *times, outcome, result))
        findings = registers.check(history)
        assert (not findings.anomalies, findings.doubts) == (label == "true", []), number


@pytest.mark.parametrize("label", ["ok", "bad"])
@pytest.mark.parametrize("clients", ["01", "10", "50"])
def test_porcupines_key_value_histories(clients: str, label: str) -> None:
    def model(event: Any, state: str | None) -> list[str]:
        value = event[":value"].strip('"')
        if event[":f"] == ":get":
            return [value] * (value == (state or ""))
        return [value if event[":f"] == ":put" else (state or "") + value]

    keys: dict[str, list[search.Operation]] = {}
    events = read_edn((ROOT / f"porcupine/test_data/kv/c{clients}-{label}.txt").read_text())
    for _, event, start, end in paired(events):
        operation = search.Operation(start, end, event, event[":f"] == ":get")
        keys.setdefault(event[":key"], []).append(operation)
    limit = registers.CONFIGURATIONS_MAX if label == "ok" else 100_000
    results = (search.is_linearizable(each, model, limit) for each in keys.values())
    assert all(results) if label == "ok" else False in results


def elle_verdict(options: Any, events: list[Any]) -> tuple[str, set[str]]:
    history = []
    for _, event, *times in paired([each for each in events if each[":process"] != ":nemesis"]):
        steps = [["read" if f == ":r" else "append", k, v] for f, k, v in event[":value"]]
        completion = OUTCOMES[event[":type"]], [step[2] for step in steps]
        history.append(Operation(event[":process"], "transact", [steps], *times, *completion))
    model = (options.get(":consistency-models", [":strict-serializable"]) or [":serializable"])[-1]
    findings = list_append.check(history, model[1:].replace("repeatable-read", "serializable"))
    selected = "|".join(CLASSES[name] for name in options.get(":anomalies", ()))
    kinds = {each.kind for each in findings.anomalies if re.match(selected, each.kind)}
    return "false" if kinds else ":unknown" if findings.doubts else "true", kinds


def evaluate(form: Any, names: dict[str, Any]) -> Any:
    """Evaluate the forms with which Elle's tests write histories. Raises KeyError for others."""
    match form:
        case list():
            return [evaluate(each, names) for each in form]
        case ("op", text):
            return evaluate(("op", 0, ":ok", text), names)
        case ("op", process, outcome, text):
            steps = [
                [":r", f":{k}", [*map(int, v)]] if f == "r" else [":append", f":{k}", int(v)]
                for f, k, v in re.findall(r"([ar])(\w)(\d*)", text)
            ]
            return {":process": process, ":type": outcome, ":value": steps}
        case ("pair", event):
            return [evaluate(event, names) | {":type": ":invoke"}, evaluate(event, names)]
        case ("mapcat", ("comp", "pair", "op"), texts):
            return [event for text in texts for event in evaluate(("pair", ("op", text)), names)]
        case ("h/history" | "->", inner, *_):
            return evaluate(inner, names)
        case ("c", options, history):
            return elle_verdict(options, evaluate(history, names))
    return form if isinstance(form, dict) else names[str(form)]


def assertions(form: Any, names: dict[str, Any]) -> Iterator[tuple[Any, Any]]:
    """Yield Elle's expected result and our verdict for each literal history."""
    try:
        match form:
            case ("let", bindings, *body):
                names = dict(names)
                for target, source in zip(bindings[::2], bindings[1::2], strict=True):
                    value = evaluate(source, names)
                    if isinstance(target, list):
                        names |= dict(zip(target, value, strict=False))
                        target = target[-1] if ":as" in target else "_"
                    names[target] = value
                yield from assertions(tuple(body), names)
            case ("=", expected, actual) if ":valid?" in evaluate(expected, names):
                yield evaluate(expected, names), evaluate(actual, names)
            case tuple():
                for each in form:
                    yield from assertions(each, names)
    except KeyError:
        return


def test_elles_unit_tests() -> None:
    forms = read_edn((ROOT / "elle/test/elle/list_append_test.clj").read_text())
    cases = [*assertions(tuple(form for form in forms if form[0] == "deftest"), {})]
    print(len(cases), "verdicts")
    assert len(cases) >= 45
    for expected, (verdict, kinds) in cases:
        theirs = {n[1:].replace("dirty-update", "G1a") for n in expected.get(":anomaly-types", ())}
        assert verdict == expected[":valid?"], (theirs, kinds)
        assert not kinds or kinds & theirs


@pytest.mark.parametrize(
    ("file", "model", "valid"),
    [
        ("elle/histories/huge-scc.edn", ":strict-serializable", "false"),
        ("elle/histories/huge-scc.edn", ":strong-snapshot-isolation", "false"),
        ("elle/histories/si-without-g-single.edn", ":snapshot-isolation", "true"),
        ("elle/histories/si-without-g-single.edn", ":repeatable-read", "false"),
        ("elle-cli/histories/elle/paper-example.edn", ":strict-serializable", "false"),
        ("elle-cli/histories/elle/list-append-gh-30.edn", ":serializable", "false"),
    ],
)
def test_elles_history_files(file: str, model: str, valid: str) -> None:
    events = read_edn((ROOT / file).read_text())
    assert elle_verdict({":consistency-models": [model]}, events)[0] == valid
