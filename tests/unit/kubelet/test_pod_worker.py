"""What the pod worker decides and reports, with a clock that the test moves."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from cluster.engine.interface.containers import Container
from cluster.kubelet.containers import backoff
from cluster.kubelet.containers.backoff import Backoff, Limits
from cluster.kubelet.pods import pod_status, pod_worker, recovery
from cluster.kubelet.pods.pod_worker import (
    Decision,
    Finished,
    Health,
    Kill,
    ObservedPod,
    Start,
    StartFailure,
)
from cluster.kubelet.probing import prober

NOW_S = 1_767_225_600.0  # 2026-01-01T00:00:00Z


def pod(*names: str, init: Any = (), **spec: Any) -> dict[str, Any]:
    containers = [{"name": name, "image": "x"} for name in names or ("main",)]
    return {
        "metadata": {"name": "p", "namespace": "ns", "uid": "u"},
        "spec": {"containers": containers, "initContainers": list(init), **spec},
        "status": {},
    }


def running(name: str = "main", attempt: int = 0) -> Container:
    return Container("u", name, attempt, f"{name}-{attempt}", "/log", True, NOW_S)


def ended(name: str = "main", code: int = 1, attempt: int = 0, at_s: float = NOW_S) -> Container:
    reason = "Error" if code else "Completed"
    done = replace(running(name, attempt), running=False, finished_at_s=at_s)
    return replace(done, exit_code=code, reason=reason)


def healthy(*containers: Container) -> ObservedPod:
    health = {c.container_id: Health() for c in containers if c.running}
    return ObservedPod(containers, health, pod_ips=["127.8.1.2"])


def decide(obj: dict[str, Any], observed: ObservedPod, now_s: float = NOW_S) -> Decision:
    observed = observed.with_intent(recovery.recover_intent(obj, observed))
    return pod_worker.decide(obj, observed, now_s, Limits())


def status(obj: dict[str, Any], observed: ObservedPod, now_s: float = NOW_S) -> dict[str, Any]:
    return pod_status.build(obj, observed, decide(obj, observed, now_s), now_s, ["127.8.1.1"])


def condition(found: dict[str, Any], type_: str) -> tuple[str, str]:
    entry = next(c for c in found["conditions"] if c["type"] == type_)
    return entry["status"], entry.get("reason", "")


def test_all_containers_of_a_new_pod_start() -> None:
    assert decide(pod("a", "b"), ObservedPod()).actions == (Start("a", 0), Start("b", 0))
    found = status(pod("a", "b"), ObservedPod())
    assert found["phase"] == "Pending"
    assert [s["state"] for s in found["containerStatuses"]] == [
        {"waiting": {"reason": "ContainerCreating"}}
    ] * 2


def test_init_containers_run_one_after_another_before_the_others() -> None:
    obj = pod("main", init=[{"name": "i1"}, {"name": "i2"}])
    assert decide(obj, ObservedPod()).actions == (Start("i1", 0),)
    assert decide(obj, healthy(running("i1"))).actions == ()
    assert decide(obj, healthy(ended("i1", 0))).actions == (Start("i2", 0),)
    both = [ended("i1", 0), ended("i2", 0)]
    assert decide(obj, healthy(*both)).actions == (Start("main", 0),)
    waiting = status(obj, healthy(ended("i1", 0)))
    assert waiting["containerStatuses"][0]["state"]["waiting"]["reason"] == "PodInitializing"
    assert condition(waiting, "Initialized") == ("False", "ContainersNotInitialized")
    assert condition(status(obj, healthy(*both)), "Initialized") == ("True", "")


def test_a_failed_init_container_fails_a_pod_that_never_restarts() -> None:
    obj = pod("main", init=[{"name": "i1"}], restartPolicy="Never")
    assert decide(obj, healthy(ended("i1"))).actions == (Finished(),)
    assert status(obj, healthy(ended("i1")))["phase"] == "Failed"
    again = pod("main", init=[{"name": "i1"}], restartPolicy="OnFailure")
    (start,) = decide(again, healthy(ended("i1"))).actions
    assert isinstance(start, Start)
    assert (start.name, start.attempt) == ("i1", 1)


def test_a_sidecar_must_be_started_before_the_rest_and_is_restarted() -> None:
    obj = pod("main", init=[{"name": "side", "restartPolicy": "Always"}], restartPolicy="Never")
    slow = ObservedPod((running("side"),), {"side-0": Health(started=False)})
    assert decide(obj, slow).actions == ()
    assert decide(obj, healthy(running("side"))).actions == (Start("main", 0),)
    (start,) = decide(obj, healthy(ended("side", 0), running())).actions
    assert isinstance(start, Start)
    assert start.name == "side"


def test_a_restarted_sidecar_does_not_block_later_containers() -> None:
    side = {"name": "side", "restartPolicy": "Always"}
    obj = pod("main", init=[side, {"name": "step"}])

    def started(*containers: Container) -> list[str]:
        actions = decide(obj, healthy(*containers), NOW_S + 100).actions
        return [action.name for action in actions if isinstance(action, Start)]

    assert started(ended("side")) == ["side"]
    assert started(ended("side"), running("step")) == ["side"]
    assert started(ended("side"), ended("step")) == ["side", "step"]
    assert started(ended("side"), ended("step", 0)) == ["side", "main"]


def test_sidecars_end_in_reverse_order_after_the_containers() -> None:
    sides = [{"name": name, "restartPolicy": "Always"} for name in ("s1", "s2")]
    obj = pod("main", init=sides, restartPolicy="Never")
    both = [running("s1"), running("s2")]
    kills = decide(obj, healthy(*both, ended("main", 0))).actions
    assert [(kill.name, kill.may_signal) for kill in kills] == [("s1", False), ("s2", True)]
    assert status(obj, healthy(*both, ended("main", 0)))["phase"] == "Running"
    done = healthy(ended("s1", 0), ended("s2", 0), ended("main", 0))
    assert decide(obj, done).actions == (Finished(),)
    assert status(obj, done)["phase"] == "Succeeded"


def test_restart_policies() -> None:
    for policy, code, restarted, phase in [
        ("Always", 0, True, "Running"),
        ("Always", 1, True, "Running"),
        ("OnFailure", 1, True, "Running"),
        ("OnFailure", 0, False, "Succeeded"),
        ("Never", 0, False, "Succeeded"),
        ("Never", 1, False, "Failed"),
    ]:
        obj, observed = pod(restartPolicy=policy), healthy(ended(code=code))
        started = any(isinstance(action, Start) for action in decide(obj, observed).actions)
        assert (started, status(obj, observed)["phase"]) == (restarted, phase), policy


def test_the_first_restart_is_immediate_and_the_next_wait_ten_seconds_doubling() -> None:
    entry, now_s, waits = None, NOW_S, []
    for attempt in range(8):
        observed = replace(
            healthy(ended(attempt=attempt, at_s=now_s)),
            backoffs={} if entry is None else {"main": entry},
        )
        decision = decide(pod(), observed, now_s)
        waits.append(0.0 if decision.actions else (decision.wake_at_s or 0) - now_s)
        now_s += waits[-1]
        (start,) = decide(pod(), observed, now_s).actions
        assert isinstance(start, Start)
        entry = start.backoff
    assert waits == [0, 10, 20, 40, 80, 160, 300, 300]


def test_back_off_resets_after_ten_healthy_minutes() -> None:
    entry, limits = Backoff(300, NOW_S), Limits()
    assert backoff.restart_at_s(entry, NOW_S + 600, limits) == NOW_S + 900
    assert backoff.restart_at_s(entry, NOW_S + 601, limits) == NOW_S + 601
    fresh = backoff.after_restart(entry, NOW_S + 601, NOW_S + 601, limits)
    assert fresh == Backoff(10, NOW_S + 601)


def test_a_clock_that_was_set_back_does_not_lengthen_the_back_off() -> None:
    now_s = NOW_S - 7200
    observed = replace(healthy(ended()), backoffs={"main": Backoff(20, NOW_S - 1)})
    assert started_names(decide(pod(), observed, now_s)) == ["main"]
    observed = replace(observed, backoffs={"main": Backoff(20, now_s - 1)})
    assert decide(pod(), observed, now_s).wake_at_s == now_s + 19


def test_a_crash_loop_shows_the_last_termination_state() -> None:
    observed = replace(healthy(ended(code=3, attempt=2)), backoffs={"main": Backoff(20, NOW_S - 1)})
    (container,) = status(pod(), observed)["containerStatuses"]
    assert container["state"]["waiting"] == {
        "reason": "CrashLoopBackOff",
        "message": "back-off 20s restarting failed container=main pod=p_ns(u)",
    }
    assert container["lastState"]["terminated"]["exitCode"] == 3
    assert (container["restartCount"], container["ready"]) == (2, False)


def test_a_container_that_cannot_be_created_waits_and_says_why() -> None:
    failure = StartFailure("CreateContainerConfigError", 'secret "s" not found', NOW_S + 5)
    observed = ObservedPod(failures={"main": failure})
    decision = decide(pod(), observed)
    assert (decision.actions, decision.wake_at_s) == ((), NOW_S + 5)
    (container,) = status(pod(), observed)["containerStatuses"]
    assert container["state"]["waiting"]["message"] == 'secret "s" not found'
    assert decide(pod(), observed, NOW_S + 5).actions == (Start("main", 0),)


def test_failed_probes_stop_the_container_with_the_probe_grace_period() -> None:
    obj = pod(terminationGracePeriodSeconds=7)
    for health, word in [(Health(live=False), "liveness"), (Health(False, False), "startup")]:
        observed = ObservedPod((running(),), {"main-0": health})
        (kill,) = decide(obj, observed).actions
        assert isinstance(kill, Kill)
        assert (kill.grace_s, word in kill.message) == (7, True)
    obj["spec"]["containers"][0]["livenessProbe"] = {"terminationGracePeriodSeconds": 1}
    (kill,) = decide(obj, ObservedPod((running(),), {"main-0": Health(live=False)})).actions
    assert isinstance(kill, Kill)
    assert kill.grace_s == 1


def test_readiness_needs_every_container_and_every_gate() -> None:
    obj = pod("a", "b", readinessGates=[{"conditionType": "x/y"}])
    a, b = running("a"), running("b")
    half = ObservedPod((a, b), {"a-0": Health(), "b-0": Health(ready=False)}, pod_ips=["1"])
    assert condition(status(obj, half), "Ready") == ("False", "ContainersNotReady")
    assert condition(status(obj, healthy(a, b)), "ContainersReady") == ("True", "")
    assert condition(status(obj, healthy(a, b)), "Ready") == ("False", "ReadinessGatesNotReady")
    obj["status"] = {"conditions": [{"type": "x/y", "status": "True"}]}
    assert condition(status(obj, healthy(a, b)), "Ready") == ("True", "")


def test_transition_times_move_only_when_the_status_does() -> None:
    obj = pod()
    first = status(obj, healthy(running()))
    obj["status"] = first
    later = status(obj, healthy(running()), NOW_S + 60)
    assert later == first
    ready = next(
        c for c in status(obj, healthy(ended()), NOW_S + 60)["conditions"] if c["type"] == "Ready"
    )
    assert ready["lastTransitionTime"] == "2026-01-01T00:01:00Z"


def test_a_deleted_pod_is_stopped_within_its_grace_period_and_finalized() -> None:
    obj = pod(terminationGracePeriodSeconds=30)
    obj["metadata"] |= {"deletionTimestamp": "x", "deletionGracePeriodSeconds": 4}
    (kill,) = decide(obj, healthy(running())).actions
    assert isinstance(kill, Kill)
    assert kill.grace_s == 4
    assert decide(obj, healthy(ended(code=143))).actions == (Finished(),)
    assert status(obj, healthy(ended(code=143)))["phase"] == "Failed"
    assert status(obj, healthy(ended(code=0)))["phase"] == "Succeeded"


def test_a_pod_past_its_deadline_fails_and_is_ended() -> None:
    obj = pod(activeDeadlineSeconds=60)
    obj["status"] = {"startTime": "2026-01-01T00:00:00Z"}
    assert decide(obj, healthy(running())).wake_at_s == NOW_S + 60
    late = NOW_S + 60
    assert isinstance(decide(obj, healthy(running()), late).actions[0], Kill)
    assert status(obj, healthy(running()), late)["phase"] == "Running"
    found = status(obj, healthy(ended(code=137)), late)
    assert (found["phase"], found["reason"]) == ("Failed", "DeadlineExceeded")


def test_a_terminal_phase_does_not_change() -> None:
    obj = pod()
    obj["status"] = {"phase": "Failed", "reason": "Evicted"}
    assert decide(obj, healthy(ended())).actions == (Finished(),)
    found = status(obj, healthy(ended()))
    assert (found["phase"], found["reason"]) == ("Failed", "Evicted")


def test_probe_thresholds_count_results_in_a_row() -> None:
    settings = prober.ProbeSettings(success_threshold=2, failure_threshold=3)
    verdict, seen = prober.initial_verdict("readiness"), []
    for result in (True, True, False, False, True, False, False, False):
        verdict = prober.next_verdict(verdict, result, settings)
        seen.append(verdict.passed)
    assert seen == [False, True, True, True, True, True, True, False]
    assert prober.initial_verdict("liveness").passed


def with_rules(*rules: Any, **more: Any) -> dict[str, Any]:
    obj = pod(restartPolicy=more.pop("pod_policy", "Never"))
    obj["spec"]["containers"][0] |= {"restartPolicyRules": list(rules)} | more
    return obj


def rule(operator: str, *values: int) -> dict[str, Any]:
    return {"action": "Restart", "exitCodes": {"operator": operator, "values": list(values)}}


def test_container_restart_rules_and_policy_override_the_pod_policy() -> None:
    for obj, code, phase in [
        (with_rules(rule("In", 42)), 42, "Running"),
        (with_rules(rule("In", 42)), 1, "Failed"),
        (with_rules(rule("NotIn", 0, 1)), 2, "Running"),
        (with_rules(rule("NotIn", 0, 1)), 0, "Succeeded"),
        (with_rules(restartPolicy="OnFailure"), 1, "Running"),
        (with_rules(restartPolicy="Never", pod_policy="Always"), 1, "Failed"),
        (with_rules(restartPolicy="Always"), 0, "Running"),
    ]:
        observed = healthy(ended(code=code))
        starts = [a for a in decide(obj, observed).actions if isinstance(a, Start)]
        assert (bool(starts), status(obj, observed)["phase"]) == (phase == "Running", phase), obj


def test_an_init_container_with_rules_is_tried_again_in_a_pod_that_never_restarts() -> None:
    step = {"name": "i1", "restartPolicy": "Never", "restartPolicyRules": [rule("In", 7)]}
    obj = pod("main", init=[step], restartPolicy="Never")
    assert decide(obj, healthy(ended("i1", 7))).actions[0].name == "i1"
    assert status(obj, healthy(ended("i1", 8)))["phase"] == "Failed"


def all_again(code: int) -> dict[str, Any]:
    return rule("In", code) | {"action": "RestartAllContainers"}


def test_a_rule_can_restart_all_containers_the_init_containers_too() -> None:
    obj = pod("main", "other", init=[{"name": "i1"}], restartPolicy="Never")
    main, done = obj["spec"]["containers"][0], ended("i1", 0, at_s=NOW_S)
    main |= {"restartPolicy": "Never", "restartPolicyRules": [all_again(42)]}
    obj["status"]["phase"] = "Running"
    failed = ended("main", 42, at_s=NOW_S + 5)
    observed = healthy(done, failed, running("other"))
    (kill,) = decide(obj, observed, NOW_S + 5).actions
    assert isinstance(kill, Kill)
    assert kill.name == "other"
    assert condition(status(obj, observed), "AllContainersRestarting")[0] == "True"

    killed = ended("other", 137, at_s=NOW_S + 6)
    observed = healthy(done, failed, killed)
    assert decide(obj, observed, NOW_S + 6).actions == (Start("i1", 1),)
    assert status(obj, observed)["phase"] == "Running"

    later = replace(ended("i1", 0, 1, at_s=NOW_S + 8), started_at_s=NOW_S + 7)
    observed = healthy(done, failed, killed, later)
    starts = decide(obj, observed, NOW_S + 8).actions
    assert [(start.name, start.attempt) for start in starts] == [("main", 1), ("other", 1)]

    again = [replace(running(name, 1), started_at_s=NOW_S + 9) for name in ("main", "other")]
    observed = healthy(done, failed, killed, later, *again)
    assert decide(obj, observed, NOW_S + 9).actions == ()
    assert condition(status(obj, observed), "AllContainersRestarting")[0] == "False"


@pytest.mark.parametrize(
    ("code", "ran_s", "started"), [(42, 5.0, ["main"]), (42, 0.1, []), (1, 5.0, [])]
)
def test_a_restart_of_all_containers_is_paced_but_has_no_back_off(
    code: int, ran_s: float, started: list[str]
) -> None:
    obj = pod("main")
    obj["spec"]["containers"][0] |= {
        "restartPolicy": "Always",
        "restartPolicyRules": [all_again(42)],
    }
    observed = healthy(ended("main", code, at_s=NOW_S))
    observed = replace(observed, backoffs={"main": Backoff(300.0, NOW_S - ran_s)})
    assert started_names(decide(obj, observed, NOW_S)) == started


def test_conditions_have_the_observed_generation() -> None:
    obj = pod()
    obj["metadata"]["generation"] = 3
    found = status(obj, healthy(running()))
    assert {c["observedGeneration"] for c in found["conditions"]} == {3}


def test_the_status_says_how_volumes_are_mounted() -> None:
    obj = pod()
    mounts = [{"name": "a", "mountPath": "/a"}, {"name": "b", "mountPath": "/b", "readOnly": True}]
    obj["spec"]["containers"][0]["volumeMounts"] = mounts
    (container,) = status(obj, healthy(running()))["containerStatuses"]
    assert container["volumeMounts"] == [mounts[0], mounts[1] | {"recursiveReadOnly": "Disabled"}]


def after(decision: Decision, *containers: Container) -> ObservedPod:
    return healthy(*containers).with_intent(decision.intent)


def started_names(decision: Decision) -> list[str]:
    return [action.name for action in decision.actions if isinstance(action, Start)]


def deleted(obj: dict[str, Any], grace_s: int) -> dict[str, Any]:
    obj["metadata"] |= {"deletionTimestamp": "x", "deletionGracePeriodSeconds": grace_s}
    return obj


def sidecar(name: str) -> dict[str, Any]:
    return {"name": name, "image": "x", "restartPolicy": "Always"}


def test_a_deleted_pending_pod_fails_with_the_containers_that_were_due() -> None:
    plain = status(deleted(pod(), 30), ObservedPod())
    assert plain["phase"] == "Failed"
    assert plain["containerStatuses"][0]["state"]["terminated"]["exitCode"] == 137
    with_init = status(deleted(pod(init=[{"name": "a"}, {"name": "b"}]), 30), ObservedPod())
    states = [[*entry["state"]] for entry in pod_status.container_statuses(with_init).values()]
    assert (with_init["phase"], states) == ("Failed", [["terminated"], ["waiting"], ["waiting"]])


@pytest.mark.parametrize("health", [Health(live=False), Health(started=False, live=False)])
@pytest.mark.parametrize(("policy", "phase"), [("OnFailure", "Running"), ("Never", "Succeeded")])
def test_a_probe_kill_restarts_a_container_that_exits_with_zero(health, policy, phase) -> None:
    obj = pod(restartPolicy=policy)
    kill = decide(obj, ObservedPod((running(),), {"main-0": health}))
    exited, restarts = after(kill, ended(code=0)), policy != "Never"
    assert ("will be restarted" in kill.actions[0].message) == restarts
    assert decide(obj, exited).starts_containers == restarts
    assert status(obj, exited)["phase"] == phase


def test_a_probe_that_kills_the_last_container_for_good_also_stops_the_sidecars() -> None:
    obj = pod(init=[sidecar("a"), sidecar("b")], restartPolicy="Never")
    observed = ObservedPod((ended("a"), running("b"), running()), {"main-0": Health(live=False)})
    kills = decide(obj, observed).actions
    assert [(kill.name, kill.may_signal) for kill in kills] == [("b", False), ("main", True)]


def test_a_new_image_restarts_the_container_without_back_off_under_any_policy() -> None:
    obj = pod(restartPolicy="Never")
    first = decide(obj, ObservedPod())
    obj["spec"]["containers"][0]["image"] = "y"
    kill = decide(obj, after(first, running()))
    assert kill.actions[0].message == "Container main definition changed, will be restarted"
    exited = replace(after(kill, ended()), backoffs={"main": Backoff(300, NOW_S)})
    (entry,) = status(obj, exited)["containerStatuses"]
    assert (entry["image"], [*entry["state"]]) == ("x", ["waiting"])
    replaced = after(decide(obj, exited), ended(), running(attempt=1))
    assert started_names(decide(obj, exited)) == ["main"]
    assert decide(obj, replaced).actions == ()
    assert status(obj, replaced)["containerStatuses"][0]["image"] == "y"


def test_the_gap_before_a_new_image_runs_is_reported_only_if_it_lasts() -> None:
    """The conformance test of a pod's lifecycle expects Ready right after it patches the image."""

    def is_delayed(observed: ObservedPod, since_exit_s: float = 0.0) -> bool:
        now_s = ended().finished_at_s + since_exit_s
        return pod_status.report_delay_s(observed, decide(obj, observed), now_s) > 0

    obj = pod()
    first = decide(obj, ObservedPod())
    assert not is_delayed(after(first, ended()))
    obj["spec"]["containers"][0]["image"] = "y"
    exited = after(decide(obj, after(first, running())), ended())
    assert is_delayed(exited)
    assert not is_delayed(exited, since_exit_s=5)
    assert not is_delayed(after(decide(obj, exited), ended(), running(attempt=1)))


def test_a_new_image_restarts_a_sidecar_but_not_an_init_container() -> None:
    obj = pod(init=[sidecar("side"), {"name": "step", "image": "x"}])
    both = running("side"), running("step")
    first = decide(obj, healthy(*both))
    for container in obj["spec"]["initContainers"]:
        container["image"] = "y"
    assert [kill.name for kill in decide(obj, after(first, *both)).actions] == ["side"]


def test_all_containers_share_one_deadline_which_can_only_move_closer() -> None:
    obj = deleted(pod(init=[sidecar("a"), sidecar("b")]), 15)
    first = decide(obj, healthy(running("a"), running("b"), running()))
    assert [kill.may_signal for kill in first.actions] == [False, False, True]

    def kills(after_s: float) -> list[tuple[float, bool]]:
        decision = decide(obj, after(first, running("a"), running("b"), ended()), NOW_S + after_s)
        return [(kill.grace_s, kill.may_signal) for kill in decision.actions]

    assert kills(10) == [(5, False), (5, True)]
    assert kills(15) == [(0, True), (0, True)]
    deleted(obj, 1)
    assert kills(10) == [(1, False), (1, True)]


def test_a_restart_of_all_includes_a_late_sibling_whose_exit_triggers_no_second_restart() -> None:
    obj = pod("main", "other", init=[{"name": "i1"}], restartPolicy="Never")
    for container, code in zip(obj["spec"]["containers"], (42, 137), strict=True):
        container |= {"restartPolicy": "Never", "restartPolicyRules": [all_again(code)]}
    earlier = ended("i1", 0), ended("main", 42)
    late = replace(running("other"), started_at_s=NOW_S + 1)
    kill = decide(obj, after(decide(obj, healthy(earlier[0])), *earlier, late), NOW_S + 1)
    assert [(each.name, each.grace_s) for each in kill.actions] == [("other", 0)]
    again = decide(obj, after(kill, *earlier, ended("other", 137)), NOW_S + 2)
    assert (started_names(again), again.intent.generation) == (["i1"], 1)


def test_a_new_sandbox_repeats_initialization_but_not_completed_work() -> None:
    obj = pod("main", "done", init=[{"name": "i1"}], restartPolicy="OnFailure")
    old = ended("i1", 0), ended("done", 0), ended("main", 137)
    intent = recovery.recover_intent(obj, healthy(*old)).with_next_generation()
    first = decide(obj, healthy(*old).with_intent(intent))
    assert started_names(first) == ["i1"]
    assert started_names(decide(obj, after(first, *old, ended("i1", 0, 1)))) == ["main"]


def test_the_phase_is_not_terminal_while_a_sidecar_outlives_a_failed_init_container() -> None:
    obj = pod(init=[sidecar("side"), {"name": "step"}], restartPolicy="Never")
    assert status(obj, healthy(running("side"), ended("step")))["phase"] == "Pending"
    assert status(obj, healthy(ended("side"), ended("step")))["phase"] == "Failed"


def test_statuses_are_sorted_by_name_and_share_the_space_for_messages() -> None:
    containers = [replace(ended(name), message="m" * 4096) for name in "dcba"]
    entries = status(pod(*"dcba"), healthy(*containers))["containerStatuses"]
    sizes = [(entry["name"], len(entry["state"]["terminated"]["message"])) for entry in entries]
    assert sizes == [(name, 3072) for name in "abcd"]
