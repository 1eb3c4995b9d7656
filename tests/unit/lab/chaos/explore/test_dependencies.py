"""Dependencies follow from sockets, experiments from dependencies, and the table from results."""

from __future__ import annotations

import socket
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from cluster.cli.experiments import chaos
from cluster.cli.main import cli
from cluster.lab.chaos import control_plane_claims
from cluster.lab.chaos.checks.check_history import CheckHistory
from cluster.lab.chaos.explore.dependencies import cases, outcomes, report, urls, workloads
from cluster.lab.chaos.explore.dependencies.cases import Case, Survey
from cluster.lab.chaos.explore.dependencies.connections import (
    AddressBook,
    Connection,
    Socket,
    parse_sockets,
)
from cluster.lab.chaos.observations import Observations
from cluster.lab.chaos.spec.experiment import Experiment, read
from cluster.lab.results.claims import decide
from cluster.lab.results.health import Aspect

SHOP = str(Path(__file__).parents[5] / "examples/shop/shop.yaml")
EXPERIMENT = str(Path(SHOP).with_name("explore.yaml"))
ESTABLISHED, SYN_SENT, TIME_WAIT, LISTEN = 1, 2, 6, 10
PROBE = {"httpGet": {"path": "/ready"}, "periodSeconds": 10, "failureThreshold": 3}


def owner(name: str, kind: str = "Deployment", **spec: Any) -> dict[str, Any]:
    pod = {"containers": [{"name": "main", "readinessProbe": PROBE}], **spec}
    template = {"metadata": {"labels": {"app": name}}, "spec": pod}
    metadata = {"name": name, "namespace": "shop"}
    return {"kind": kind, "metadata": metadata, "spec": {"template": template}}


def pod(name: str, address: str, phase: str = "Running") -> dict[str, Any]:
    metadata = {"name": name, "namespace": "shop", "labels": {"app": name.split("-")[0]}}
    status = {"phase": phase, "podIP": address, "podIPs": [{"ip": address}]}
    return {"metadata": metadata, "spec": {}, "status": status}


def service(name: str, address: str, port: int, **annotations: str) -> dict[str, Any]:
    metadata = {"name": name, "namespace": "shop", "annotations": annotations}
    spec = {"selector": {"app": name}, "clusterIP": address, "clusterIPs": [address]}
    return {"metadata": metadata, "spec": spec | {"ports": [{"port": port}]}}


WEB, PRIMARY = pod("web-x", "10.0.0.1"), pod("db-1", "10.0.0.3")
PODS = [WEB, pod("db-0", "10.0.0.2"), PRIMARY, pod("idle-x", "10.0.0.4")]
OWNERS = [owner("web"), owner("db", "StatefulSet"), owner("idle"), owner("setup")]
WORKLOADS = workloads.group(OWNERS, [*PODS, pod("setup-x", "10.0.0.5", "Succeeded")])
FROM_COMPOSE = {urls.NAMES: '["My_Web"]', urls.HOST_PORTS: '{"8080": 80}'}
SERVICES = [service("web", "None", 80, **FROM_COMPOSE), service("db", "10.1.0.1", 5432)]
PAGE = urls.resolve("http://localhost:8080/cart?a=1", SERVICES, WORKLOADS)
SURVEY = Survey(WORKLOADS, {Connection("web", "db", 5432, "db-1")}, [PAGE], startup_s=5)


def experiment_of(dependency: str, fault: str, survey: Survey = SURVEY) -> Experiment:
    [chosen] = (each for each in survey.dependencies() if each.workload.name == dependency)
    return read(cases.experiment(survey, Case(chosen, fault), 3, stable_s=20, seed=1))


# ---- connections


def test_the_kernels_table_shows_a_connection_after_it_was_closed() -> None:
    with socket.create_server(("127.0.0.1", 0)) as server:
        port = server.getsockname()[1]
        with socket.create_connection(("127.0.0.1", port)) as client:
            client_port = client.getsockname()[1]
        sockets = [*parse_sockets(Path("/proc/net/tcp").read_text())]
    assert Socket("127.0.0.1", port, "0.0.0.0", 0, LISTEN) in sockets
    assert (client_port, "127.0.0.1", port) in {
        (s.port, s.peer_address, s.peer_port) for s in sockets
    }


def test_an_ipv4_client_of_an_ipv6_socket_has_its_ipv4_address() -> None:
    mapped = "0000000000000000FFFF0000"
    [parsed] = parse_sockets(f"header\n 0: {mapped}0300000A:1538 {mapped}0100000A:9C40 01 rest")
    assert parsed == Socket("10.0.0.3", 5432, "10.0.0.1", 40000, ESTABLISHED)


def test_either_end_reveals_a_connection_and_its_direction() -> None:
    book = AddressBook(WORKLOADS, SERVICES)
    listening = Socket("0.0.0.0", 5432, "0.0.0.0", 0, LISTEN)
    at_server = [listening, Socket("10.0.0.3", 5432, "10.0.0.1", 40000, TIME_WAIT)]
    at_client = [Socket("10.0.0.1", 40000, "10.0.0.3", 5432, ESTABLISHED)]
    expected = [Connection("web", "db", 5432, "db-1")]
    assert (
        [*book.connections(PRIMARY, at_server)] == [*book.connections(WEB, at_client)] == expected
    )
    through_service = [Socket("10.0.0.1", 40000, "10.1.0.1", 5432, ESTABLISHED)]
    assert [*book.connections(WEB, through_service)] == [Connection("web", "db", 5432)]


def test_probes_loopback_and_failed_attempts_are_no_dependencies() -> None:
    sockets = [
        Socket("0.0.0.0", 80, "0.0.0.0", 0, LISTEN),
        Socket("10.0.0.1", 80, "10.0.0.254", 40000, TIME_WAIT),
        Socket("127.0.0.1", 40000, "127.0.0.1", 80, ESTABLISHED),
        Socket("10.0.0.1", 40000, "10.0.0.4", 80, SYN_SENT),
    ]
    assert [*AddressBook(WORKLOADS, SERVICES).connections(WEB, sockets)] == []


def test_services_without_faults_are_named() -> None:
    external = Connection("web", "192.0.2.1", 443, is_external=True)
    survey = replace(SURVEY, connections={*SURVEY.connections, external})
    used_by = {each.workload.name: each.used_by for each in survey.dependencies()}
    assert used_by == {"db": ["web"], "web": ["users"]}
    assert dict(survey.left_out()).keys() == {"idle", "192.0.2.1:443"}
    assert "add a --url" in dict(survey.left_out())["idle"]
    publishing = replace(SURVEY, connections={*SURVEY.connections, Connection("idle", "db", 5432)})
    assert "only opened connections" in dict(publishing.left_out())["idle"]


def test_a_saved_experiment_has_the_length_of_the_window() -> None:
    assert experiment_of("db", "hang").stable_s == 20


# ---- URLs


@pytest.mark.parametrize(
    ("text", "in_cluster"),
    [
        ("http://localhost:8080/cart?a=1", "http://web.shop.svc:80/cart?a=1"),
        ("http://my_web:9000", "http://web.shop.svc:9000/"),
        ("http://db.shop.svc.cluster.local:5432/", "http://db.shop.svc:5432/"),
    ],
)
def test_a_url_names_a_published_port_or_a_service(text: str, in_cluster: str) -> None:
    assert urls.resolve(text, SERVICES, WORKLOADS).in_cluster == in_cluster


@pytest.mark.parametrize("text", ["http://localhost/", "http://db:1/", "http://example.test/"])
def test_a_url_outside_the_application_is_refused(text: str) -> None:
    with pytest.raises(ValueError, match="use one of db:5432, localhost:8080"):
        urls.resolve(text, SERVICES, WORKLOADS)


def test_a_front_page_is_preferred_to_the_path_of_a_probe() -> None:
    candidates = [*urls.candidates(SERVICES[:1], WORKLOADS)]
    assert [url.path for url in candidates] == ["/", "/ready"]
    assert [*map(str, urls.first_of_each(candidates[::-1]))] == ["http://localhost:8080/"]


def test_users_are_at_the_services_that_no_other_checked_service_uses() -> None:
    pairs = ("proxy", "queue"), ("queue", "api"), ("a", "b"), ("b", "a"), ("proxy", "proxy")
    connections = [Connection(client, server, 80) for client, server in pairs]
    assert urls.outermost(["proxy", "api", "a", "b"], connections) == {"proxy", "a", "b"}


# ---- experiments


@pytest.mark.parametrize("fault", cases.FAULTS)
def test_each_fault_hits_the_member_in_use_and_outlasts_the_allowed_outage(fault: str) -> None:
    experiment = experiment_of("db", fault)
    [injected] = experiment.faults
    assert injected.target.pods.names == ("db-1",)
    assert experiment.duration_s - injected.after_s > 3
    assert injected.for_s > 2 * 3 or fault == "crash"
    assert [check.at_end for check in experiment.checks] == [False, True, True, True]
    assert experiment.checks[0].http["followRedirects"] is False


def test_the_command_offers_every_fault() -> None:
    assert (*cases.FAULTS,) == chaos.DEPENDENCY_FAULTS


def test_without_a_url_a_fault_lasts_until_the_probes_can_notice_it() -> None:
    experiment = experiment_of("db", "hang", replace(SURVEY, urls=[]))
    assert experiment.faults[0].for_s > 10 * 3 + 3
    watched = [check.name for check in experiment.checks if not check.at_end]
    assert watched == ["web is ready", "idle is ready"]


def test_an_application_that_starts_slowly_gets_the_time_to_restart() -> None:
    assert experiment_of("db", "crash", replace(SURVEY, startup_s=100)).duration_s > 80


def test_faults_with_a_foregone_result_are_skipped() -> None:
    def tried(survey: Survey, name: str) -> list[str]:
        [dependency] = (each for each in survey.dependencies() if each.workload.name == name)
        return [f for f in cases.FAULTS if not cases.why_pointless(Case(dependency, f))]

    assert (tried(SURVEY, "web"), tried(SURVEY, "db")) == (["crash"], [*cases.FAULTS])
    stopping = workloads.group([owner("web"), owner("db", restartPolicy="Never")], PODS)
    assert "down" not in tried(replace(SURVEY, workloads=stopping), "db")


# ---- the table


def result_of(*, took_s: float = 0.01, problem: str = "", until_s: float = 10, **fault: Any) -> Any:
    """Return a run of 40 s whose probes are disturbed from 2 s to `until_s`, by a fault of 8 s."""
    history = CheckHistory(experiment_of("db", "hang").checks[0])
    history.usual_s, history.held_before, now_s = 0.01, True, 0.0
    while now_s < 40:
        is_disturbed = 2 <= now_s < until_s
        duration_s = took_s if is_disturbed else 0.01
        history.record(problem if is_disturbed else "", now_s, now_s + duration_s)
        now_s += max(duration_s, 0.25)
    history.held_at_end = until_s < 40
    history.close(40)
    record = {"action": "Pause", "targets": ["db-1"], "tookEffect": True, "place": "x"}
    record |= {"atSeconds": 2, "injectionSeconds": 0, "forSeconds": 8, "problem": "", **fault}
    verdict = "Failed" if history.exceeded else "Passed" if record["tookEffect"] else "Undecided"
    reasons = [] if verdict == "Passed" else ["<b>reason</b>"]
    parts = {"faults": [record], "checks": [history.summary()], "leaders": [], "warnings": []}
    parts["claims"] = [control_plane_claims.workloads(Observations(0, workloads=[])).record()]
    return {"verdict": verdict, "reasons": reasons, "run": "r", "figures": {"seconds": 40}, **parts}


@pytest.mark.parametrize(
    ("probes", "effect", "recovery"),
    [
        ({}, "none observed", "0 s"),
        ({"tookEffect": False}, "unknown", "unknown"),
        ({"targets": []}, "unknown", "unknown"),
        ({"took_s": 0.4}, "slow: 0.4 s per request", "0 s"),
        ({"problem": "status 500", "until_s": 15}, "errors for 13 s", "5 s"),
        ({"problem": "no response", "took_s": 4}, "timeouts for 8 s", "0 s"),
        ({"problem": "status 500", "until_s": 99}, "errors for 38 s", "not within 30 s"),
    ],
)
def test_a_cell_has_the_effect_and_the_recovery_time(
    probes: Any, effect: str, recovery: str
) -> None:
    measured = outcomes.outcome(result_of(**probes), has_urls=True)
    assert outcomes.describe_effect(measured) == effect
    assert outcomes.describe_recovery(measured) == recovery


def test_a_single_request_that_hangs_on_one_of_two_replicas_exceeds_the_limit() -> None:
    check = experiment_of("db", "hang").checks[0]
    history = CheckHistory(check)
    history.usual_s = 0.1
    history.record("", 0, 0.1)
    history.record("no response", 0.25, 0.25 + check.timeout_s)
    history.record("", 0.25 + check.timeout_s, 0.35 + check.timeout_s)
    assert history.exceeded


@pytest.mark.parametrize(
    ("states", "recovered"),
    [
        ({outcomes.OBJECTS_RECOVERED: "refuted"}, False),
        ({outcomes.OBJECTS_RECOVERED: "unproved"}, None),
        ({Aspect.READINESS.value: "refuted"}, False),
        ({Aspect.RESTARTS.value: "refuted"}, False),
        ({Aspect.RESTARTS.value: "refuted", Aspect.READINESS.value: "proved"}, True),
    ],
)
def test_checks_that_hold_are_no_recovery_while_pods_fail(states: Any, recovered: object) -> None:
    result = result_of()
    result["claims"] += ({"claim": claim, "state": state} for claim, state in states.items())
    assert outcomes.outcome(result, has_urls=True)["recovered"] is recovered


def cell(result: Any, *, is_due: bool = True) -> Any:
    names = {"dependency": "<i>db</i>", "usedBy": ["web"], "fault": "hang", "description": "d"}
    measured = result and outcomes.outcome(result, has_urls=True)
    files = {"file": "f", "replay": "command", "reproduced": 0, "repeats": 0, "deviations": []}
    return {**names, **files, "outcome": measured, "isDue": is_due, "notTested": "why"}


def test_an_exploration_passes_only_if_every_due_trial_has_passed() -> None:
    def verdict(*cells: Any, doubts: tuple[str, ...] = ()) -> str:
        return decide(outcomes.claims(cells, doubts))["verdict"]

    passed, skipped = cell(result_of()), cell(None, is_due=False)
    assert verdict(passed, skipped) == "Passed"
    assert verdict(skipped) == verdict(passed, cell(None)) == "Undecided"
    assert verdict(passed, cell(result_of(tookEffect=False))) == "Undecided"
    assert verdict(passed, doubts=("it was stopped",)) == "Undecided"
    assert verdict(cell(None), cell(result_of(problem="status 500"))) == "Failed"


def test_the_summary_says_why_a_failure_does_not_count() -> None:
    result = result_of() | {"verdict": "Undecided", "reasons": ["it was down", "starved host"]}
    assert "starved host" in str(decide(outcomes.claims([cell(result)], ()))["reasons"])


def summary_of(*cells: Any) -> Any:
    return {
        **decide(outcomes.claims(cells, ())),
        **{"application": "shop", "command": "c", "seconds": 1, "maxOutageSeconds": 3},
        **{"checks": [], "cells": cells, "leftOut": {"idle": "unused"}, "report": "report.html"},
        "notTested": [outcomes.DATA_NOT_TESTED],
        "stableForSeconds": 20,
    }


@pytest.mark.parametrize("has_effect", [True, False])
def test_an_undecided_trial_is_shown_with_its_replay_command(*, has_effect: bool) -> None:
    trial = cell(result_of(tookEffect=has_effect)) | {"replay": "explore --replay db-hang.yaml"}
    rows = str([*report.summary_rows(summary_of(trial))])
    assert ("edit its file and run explore --replay db-hang.yaml" in rows) != has_effect


@pytest.mark.parametrize(("probes", "is_unnoticed"), [({}, True), ({"took_s": 0.4}, False)])
def test_a_pass_is_shown_with_its_limits(probes: Any, *, is_unnoticed: bool) -> None:
    result = result_of(**probes) | {"warnings": ["it had 2 restarts"]}
    summary = summary_of(cell(result))
    page = report.page(summary, {"r": report.Trial(result, "")})
    for text in (page, str([*report.summary_rows(summary)])):
        assert "hang: it had 2 restarts" in text
        assert "stopped 20 s after the recovery" in text
        assert ("no check noticed any fault" in text) == is_unnoticed
    entrance = cell(result_of(**probes)) | {"usedBy": [cases.USERS]}
    assert [*outcomes.warnings([entrance])] == []


def test_the_sum_of_several_outages_does_not_read_as_one() -> None:
    result = result_of(problem="status 500", until_s=3)
    [outage] = result["checks"][0]["outages"]
    result["checks"][0]["outages"].append(outage | {"atSeconds": 5, "untilSeconds": 6})
    measured = outcomes.outcome(result, has_urls=True)
    assert outcomes.describe_effect(measured) == "errors for 2 s in 2 outages"


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({"recovered": False}, "failed and did not recover"),
        ({"recovered": None}, "failed with unknown recovery"),
        ({"verdict": "Passed"}, "passed"),
        ({"verdict": "Undecided"}, "had no verdict"),
        (None, "had no connection to test"),
    ],
)
def test_a_repeat_that_differs_is_reported_with_its_outcome(changes: Any, text: str) -> None:
    result = result_of(problem="status 500")
    failed = cell(result)
    first = failed["outcome"]
    assert first["recovered"]
    outcomes.record_repeat(failed, first)
    outcomes.record_repeat(failed, changes and first | changes | {"reasons": ["another reason"]})
    _, row = report.table_rows([failed])
    assert row[-1] == f"1 of 2; 1 {text}"
    page = report.page(summary_of(failed), {"r": report.Trial(result, "")})
    assert f"One repeat {text}." in page
    assert ("another reason" in page) == bool(changes)


def test_a_repeat_that_recovers_does_not_reproduce_a_lasting_outage() -> None:
    failed = cell(result_of(problem="status 500"))
    recovered = failed["outcome"]
    failed["outcome"] = recovered | {"recovered": False}
    outcomes.record_repeat(failed, recovered)
    assert outcomes.describe_repeats(failed) == "0 of 1; 1 failed but recovered"


def test_the_report_escapes_names_and_says_what_was_not_tested() -> None:
    result = result_of(problem="status 500")
    summary = summary_of(cell(result))
    page = report.page(summary, {"r": report.Trial(result, "<script>")})
    assert not any(tag in page for tag in ("<i>db", "<b>reason", "<script>"))
    for text in (page, str([*report.summary_rows(summary)])):
        assert "data safety" in text
        assert "idle: unused" in text


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ([SHOP, "--url", "https://web/"], "expected a plain HTTP URL"),
        ([SHOP, "--url", "web:80"], "expected a plain HTTP URL"),
        ([SHOP, "--url", "http://web:eighty"], "expected a plain HTTP URL"),
        ([SHOP, "--save", str(Path(SHOP).parent)], "cannot save the experiments in"),
        ([SHOP, "-f", SHOP, "--fault", "hang"], "--fault cannot be combined with -f"),
        ([SHOP, "--stable-for", "0"], "--stable-for must be between"),
        ([SHOP, "-f", SHOP, "--repeat", "0"], "--repeat must be at least 1"),
        ([EXPERIMENT, "-f", SHOP, "--save", str(Path(SHOP).parent)], "cannot create"),
        ([SHOP, "--replay", SHOP, "--repeat", "2"], "--repeat cannot be combined with --replay"),
        ([EXPERIMENT], "has no objects of an application"),
    ],
)
def test_a_wrong_command_is_refused_before_anything_starts(words: list[str], message: str) -> None:
    result = CliRunner().invoke(cli, ["chaos", "explore", *words])
    assert message in result.output + str(result.exception)
