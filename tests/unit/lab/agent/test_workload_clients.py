"""Clients report outcomes truthfully, and a workload passes only with evidence."""

from __future__ import annotations

import sys
import threading
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import yaml
from patience import eventually, seconds

from cluster.lab.agent import clients
from cluster.lab.agent.program_client import ProgramClient
from cluster.lab.agent.sessions import Session
from cluster.lab.chaos.consistency import manifests, results
from cluster.lab.chaos.consistency.client_pod import parse_journal
from cluster.lab.chaos.consistency.phases import Recovery
from cluster.lab.chaos.consistency.spec import Workload
from cluster.lab.chaos.spec import experiment
from cluster.lab.results import drawing
from cluster.lab.results.chart import Chart
from cluster.lab.results.markup import join
from cluster.lab.verify.consistency import read_back, registers
from cluster.lab.verify.consistency.operations import Findings, Operation

EXAMPLES = Path(__file__).parents[4] / "examples/databases"
PROGRAM = """
import json, os, sys
for line in sys.stdin:
    outcome = json.loads(line)["arguments"][0]
    if outcome == "exit": break
    response = json.dumps({"outcome": outcome, "result": os.environ["ENDPOINT"]})
    print("hello" if outcome == "text" else response, flush=True)
"""
ADD = Operation(0, "add", ["set", 1], 1, 2)
READ = Operation(0, "members", ["set"], 9, 9, "ok", [1])


def workload(**fields: Any) -> Workload:
    document = yaml.safe_load((EXAMPLES / "redis-split-brain.yaml").read_text())
    document["spec"]["workloads"][0] |= fields
    return experiment.read(document).workloads[0]


@pytest.mark.parametrize("file", sorted(EXAMPLES.glob("*-*.yaml")), ids=lambda file: file.stem)
def test_each_example_is_valid_and_short(file: Path) -> None:
    assert experiment.read(yaml.safe_load(file.read_text())).workloads
    assert len(file.read_text().splitlines()) <= 40


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"client": {}}, "exactly one of driver"),
        ({"clients": 2}, "each endpoint needs a client"),
        ({"consistency": "serializable"}, "belongs to the kind list-append"),
        ({"checker": {"memory": "much"}}, "positive quantity"),
    ],
)
def test_settings_that_cannot_work_are_refused(fields: dict[str, Any], message: str) -> None:
    with pytest.raises(ValueError, match=message):
        workload(**fields)


def test_only_a_declared_rejection_counts_as_having_no_effect() -> None:
    unblock, closed = threading.Event(), []

    class Client:
        rejections = (KeyError,)

        def read(self, key: str) -> Any:
            return unblock.wait() if key == "hang" else 1 // {"ok": 1, "error": 0}[key]

        def cas(self, *_: Any) -> None:
            pass

        def close(self) -> None:
            closed.append(self)

    session = Session(Client, "")
    calls = (session.call("read", [key], seconds()) for key in ("rejected", "error", "ok"))
    assert [each.outcome for each in calls] == ["failed", "unknown", "ok"]
    assert session.call("read", ["hang"], 0.01).outcome == "unknown"
    assert session.call("cas", ["k", 1, 2], seconds()).error.startswith("invalid result of cas")
    unblock.set()
    eventually(lambda: len(closed) == 3)
    assert Session(lambda: 1 // 0, "").call("read", ["k"], seconds()).outcome == "failed"


def test_a_program_that_exits_or_prints_text_has_an_unknown_outcome_and_is_replaced() -> None:
    session = Session(partial(ProgramClient, [sys.executable, "-Sc", PROGRAM], seconds(), "7"), "")
    calls = [session.call("read", [key], seconds()) for key in ("failed", "exit", "text", "ok")]
    session.close()
    assert [each.outcome for each in calls] == ["failed", "unknown", "unknown", "ok"]
    assert calls[-1].result == 7


def test_clients_resume_after_a_crash_without_repeating_a_value(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    added: list[int] = []
    client = type("Client", (), {"add": lambda _self, _key, element: added.append(element)})
    monkeypatch.setattr(clients, "load_client", lambda _: lambda *_, **__: client())
    (tmp_path / "started").touch()
    (tmp_path / "journal").write_text('["invoked",0,1.0,0,"add",["set",1],false]\n["ok",0,1')
    resumed = clients.Clients(manifests.agent_settings(workload(), "id", 0, ""), 0, tmp_path)
    eventually(lambda: len(added) > 3)
    assert resumed.stop() == ""
    history = parse_journal(resumed.journal.page(0).encode().splitlines(), 0, 0)
    assert history[0].outcome == "unknown"
    assert len({each.arguments[1] for each in history}) == len(history) == len(added) + 1


def test_an_uncertain_clock_does_not_make_a_read_stale() -> None:
    write = Operation(0, "write", ["k", 1], 1, 2)
    read = [b'["invoked",0,102.1,1,"read",["k"],false]', b'["ok",0,102.2,null,"",""]']
    assert registers.check([write, *parse_journal(read, -100, -100)]).anomalies
    assert not registers.check([write, *parse_journal(read, -100.2, -99.8)]).anomalies


def judged(subject: Workload, history: list[Operation], read: Operation, at_s: float = 0) -> Any:
    """Judge a history between a successful write before the fault and a final read."""
    first = Operation(0, "add", ["set", 0], -2, -1, is_probe=True)
    read = replace(read, result=[0, *read.result], is_probe=True)
    history = [first, *history, read]
    recovery = Recovery({subject.endpoint(0)}, {0: first}, {0: read}, [read])
    recovery.read_back = read_back.compare(read_back.lasting_writes(history), [read])
    fault = {"action": "Pause", "place": "", "atSeconds": at_s, "forSeconds": 3}
    return results.judge(subject, history, recovery, Findings("no anomaly"), [fault])[0]


def test_a_workload_passes_only_with_successful_operations_during_the_faults() -> None:
    def verdict(history: Any, probe: Operation = READ, at_s: float = 0, **fields: Any) -> str:
        return judged(workload(**fields), history, probe, at_s)["verdict"]

    error = replace(ADD, outcome="unknown", error="timeout")
    assert verdict([ADD, error]) == verdict([ADD, error], successPercent=50) == "Passed"
    assert verdict([ADD, error], successPercent=51) == "Failed"
    assert verdict([ADD], replace(READ, outcome="failed", error="refused")) == "Failed"
    assert (
        verdict([ADD], replace(READ, outcome="unknown", error="None", cause="result"))
        == "Undecided"
    )
    assert verdict([error]) == verdict([]) == verdict([ADD], at_s=4) == "Undecided"


def test_the_drawing_names_lost_data_and_shows_no_markup_or_password_of_the_user() -> None:
    history = [ADD, Operation(0, "add", ["set", 2], 3, 4, "unknown", None, "<script>")]
    empty, secret = replace(READ, result=[]), workload(endpoints=["postgresql://me:hunter2@db"])
    record = judged(secret, history, empty)
    timeline = {"figures": {}, "faults": [], "checks": [], "leaders": [], "histories": [record]}
    html = join(drawing.html(record), Chart(timeline).application())
    assert "Lost data:</b> 1 of 2 acknowledged writes were lost" in html
    assert '<path class="is-lost"' in html
    assert [row["lost"] - row["ok"] for row in record["timeline"]] == [0, 0, 1, 0, 0]
    assert "<script>" not in html
    assert "hunter2" not in html
