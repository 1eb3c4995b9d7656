"""The checkers accept correct histories, and prove the anomalies of wrong ones."""

from __future__ import annotations

import asyncio
import itertools
import random
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from model_histories import Database, generate

from cluster.lab.chaos.consistency import checker_process
from cluster.lab.verify.consistency import list_append, locks, read_back, registers, sets
from cluster.lab.verify.consistency.operations import Findings, Operation


def kinds(findings: Findings) -> set[str]:
    return {anomaly.kind for anomaly in findings.anomalies}


def has_an_order(history: Sequence[Operation], *, realtime: bool = True) -> bool:
    """Try every order. An operation that never took effect can come last."""
    for order in itertools.permutations(each for each in history if each.outcome != "failed"):
        pairs, database = itertools.combinations(order, 2), Database()
        if not (realtime and any(b.latest_effect_s < a.invoked_s for a, b in pairs)) and all(
            getattr(database, each.function)(*each.arguments) == each.result or each.outcome != "ok"
            for each in order
        ):
            return True
    return False


@pytest.mark.parametrize(
    ("reads", "expected"),
    [
        ([[1]], set()),
        ([[1, 2]], set()),
        ([[2]], {"lost-write"}),
        ([[1], []], {"divergence"}),
        ([[1, 1]], {"duplicate-elements"}),
        ([[1, 3]], {"unexpected-element"}),
        ([[1, 4]], {"unexpected-element"}),
    ],
)
def test_a_set_must_have_acknowledged_elements_and_may_have_unknown_ones(
    reads: list[list[int]], expected: set[str]
) -> None:
    outcomes: Any = enumerate(["ok", "unknown", "failed"], 1)
    adds = [Operation(0, "add", ["s", n], n, n, outcome) for n, outcome in outcomes]
    finals = [Operation(n, "members", ["s"], 9, 9, "ok", each) for n, each in enumerate(reads)]
    missing = read_back.compare(read_back.lasting_writes(adds), finals).anomalies()
    assert kinds(sets.check(adds + finals)) | {each.kind for each in missing} == expected
    assert sets.check(adds).doubts


def test_a_lock_is_held_from_the_response_until_the_request_to_release_it() -> None:
    def hold(client: int, start_s: float, end_s: float) -> list[Operation]:
        return [
            Operation(client, "acquire", ["l"], 0, start_s, "ok", True),
            Operation(client, "release", ["l"], end_s, 99, "unknown"),
        ]

    assert locks.check(hold(0, 1, 2) + hold(1, 3, 4)).anomalies == []
    assert len(locks.check(hold(0, 1, 9) + hold(1, 3, 4) + hold(2, 5, 6)).anomalies) == 2
    assert locks.check(hold(0, 1, 9)[:1] + hold(1, 3, 4)).anomalies == []
    assert locks.check(hold(0, 1, 2)).doubts


def test_register_verdicts_and_proofs_agree_with_trying_every_order() -> None:
    wrong = 0
    for seed in range(400):
        rng = random.Random(seed)
        history = [
            replace(each, result=rng.choice([None, 1, 2, *[each.result] * 4]))
            if each.function == "read"
            else each
            for each in generate("register", 5, seed, clients=3, keys=1, errors=0.3)
            if each.result is not False
        ]
        anomalies = registers.check(history).anomalies
        assert bool(anomalies) != has_an_order(history), seed
        assert not any(has_an_order([w.operation for w in a.witnesses]) for a in anomalies), seed
        wrong += bool(anomalies)
    assert 50 < wrong < 350


def test_a_stale_read_in_a_long_history_is_proved_by_a_few_operations() -> None:
    history = generate("register", 2000, keys=1)
    assert registers.check(history) == Findings("2,000 operations are linearizable")
    assert registers.check(history, limit=100).doubts
    old = next(each for each in history[500:] if (each.function, each.outcome) == ("write", "ok"))
    stale = Operation(0, "read", ["k0"], 900, 901, "ok", old.arguments[1])
    (anomaly,) = registers.check([*history, stale]).anomalies
    assert len(anomaly.witnesses) == 3
    assert (anomaly.kind, anomaly.witnesses[-1].operation) == ("stale-read", stale)


@pytest.mark.parametrize("model", ["serializable", "strict-serializable"])
def test_transaction_verdicts_agree_with_trying_every_order(model: str) -> None:
    wrong = 0
    for seed in range(600):
        history, rng = generate("list-append", 4, seed, 3, 2, errors=0.2), random.Random(seed)
        for elements in (read for each in history for read in each.result or () if read):
            if rng.random() < 0.4:
                elements.pop(rng.choice([0, -1]))
        anomalies = list_append.check(history, model).anomalies
        assert bool(anomalies) != has_an_order(history, realtime="strict" in model), seed
        wrong += bool(anomalies)
    assert 50 < wrong < 550


@pytest.mark.parametrize(
    ("text", "kind", "forbidden_by", "allowed_by"),
    [
        ("a+1 b+4, a+2 b+3, a=12 b=34", "G0", "read-uncommitted", None),
        ("a+1, a=11", "duplicate-elements", "read-uncommitted", None),
        ("a+1 aborted, a=1", "G1a", "read-committed", "read-uncommitted"),
        ("a+1 a+2, a=1", "G1b", "read-committed", "read-uncommitted"),
        ("a+1 b=2, b+2 a=1", "G1c", "read-committed", "read-uncommitted"),
        ("a+1, a=1, a+2, a=2", "incompatible-order", "read-committed", None),
        ("a+1, a= a=1", "internal", "snapshot-isolation", "read-committed"),
        ("a+1 b+2, a= b=2", "G-single-item", "snapshot-isolation", "read-committed"),
        ("a= a+1, a= a+2", "lost-update", "snapshot-isolation", "read-committed"),
        ("a+1, b+2, a=1 b=, a= b=2", "G-nonadjacent-item", "snapshot-isolation", "read-committed"),
        ("a= b+1, b= a+2", "G2-item", "serializable", "snapshot-isolation"),
        ("a+1, b+2, a=", "G-single-item-process", "strong-session-serializable", "serializable"),
        ("a+1, a=", "G-single-item-realtime", "strict-serializable", "strong-session-serializable"),
    ],
)
def test_each_isolation_level_forbids_its_anomalies(
    text: str, kind: str, forbidden_by: str, allowed_by: str | None
) -> None:
    history = []
    for n, part in enumerate(text.split(",")):
        words = re.findall(r"(\w)([+=])(\d*)", part)
        steps = [["append", k, int(v)] if f == "+" else ["read", k, None] for k, f, v in words]
        completion: Any = (
            "failed" if "aborted" in part else "ok",
            [[*map(int, w[2])] for w in words],
        )
        history.append(Operation(n % 2, "transact", [steps], n, n + 0.5, *completion))
    assert kind in kinds(list_append.check(history, forbidden_by))
    assert not (allowed_by and list_append.check(history, allowed_by).anomalies)


def test_a_very_stale_transaction_is_proved_by_two_transactions() -> None:
    stale = Operation(0, "transact", [[["read", "k3", None]]], 400, 400, "ok", [[]])
    history = [*generate("list-append", 300, errors=0), stale]
    (anomaly,) = list_append.check(history, "strict-serializable").anomalies
    assert [edge.kind for edge in anomaly.cycle] == ["realtime", "rw"]


def test_a_checker_that_exceeds_its_budget_decides_nothing(tmp_path: Path) -> None:
    checker_process.write_history(path := tmp_path / "history", generate("list-append", 3000))

    def check(timeout_s: float, bytes_max: int) -> Findings:
        kind = "list-append", "strict-serializable"
        return asyncio.run(checker_process.check(path, *kind, timeout_s, bytes_max))

    complete = check(250, 1 << 30)
    assert (complete.anomalies, complete.doubts) == ([], [])
    assert "raise checker.timeout" in check(0.001, 1 << 30).doubts[0]
    assert "raise checker.memory" in check(250, 1 << 20).doubts[0]
