"""Restart decisions, without clock or processes."""

from actors.supervision import Phase, Policy, SupervisionState

POLICY = Policy(first_delay_s=0.1, delay_max_s=2.0, forgiven_after_s=60.0, silence_max_s=15.0)


def crash(state: SupervisionState, now: float, *, after_s: float = 1.0) -> float:
    state.starting()
    state.started(now)
    return state.exited(now + after_s, "killed")


def test_a_first_failure_is_restarted_almost_at_once():
    assert crash(SupervisionState(POLICY), 0.0) == 0.1


def test_a_crash_loop_backs_off_up_to_the_bound():
    state = SupervisionState(POLICY)
    delays = [crash(state, float(second)) for second in range(8)]
    assert delays == [0.1, 0.2, 0.4, 0.8, 1.6, 2.0, 2.0, 2.0]
    assert state.restarts == 8


def test_a_long_healthy_run_resets_the_back_off():
    state = SupervisionState(POLICY)
    for second in range(5):
        crash(state, float(second))
    assert crash(state, 100.0, after_s=61.0) == 0.1


def test_a_start_that_fails_counts_as_a_failure():
    state = SupervisionState(POLICY)
    state.starting()
    assert state.exited(0.0, "port in use") == 0.1
    state.starting()
    assert state.exited(1000.0, "port in use") == 0.2
    assert state.phase is Phase.WAITING
    assert state.last_error == "port in use"


def test_an_actor_is_killed_only_after_several_missed_probes():
    state = SupervisionState(POLICY)
    state.starting()
    answers = (False, False, True, False, False)
    assert not any(state.probed(answered, took_s=5.0) for answered in answers)
    assert state.probed(False, took_s=5.0)


def test_an_actor_starved_of_cpu_is_not_considered_hung():
    """Invariant: A component that waits for a CPU is not treated as dead.

    Implemented in `supervision.SupervisionState.probed`.
    """
    state = SupervisionState(POLICY)
    state.starting()
    assert not any(state.probed(False, took_s=5.0, starved_s=4.5) for _ in range(20))
    assert state.probed(False, took_s=5.0)


def test_an_actor_on_hold_is_not_started_early():
    state = SupervisionState(POLICY)
    state.starting()
    state.started(0.0)
    state.hold(31.0)
    assert state.exited(1.0, "killed") == 30.0


def test_requested_restarts_do_not_back_off() -> None:
    state = SupervisionState(Policy())
    delays = {state.exited(0.0, "stopped", requested=True) for _ in range(20)}
    assert delays == {state.policy.first_delay_s}
