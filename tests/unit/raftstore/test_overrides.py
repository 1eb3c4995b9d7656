"""PySyncObj makes the decisions, and each of our overrides is necessary."""

from __future__ import annotations

import contextlib
import logging
import sys
from collections.abc import Callable, Iterator
from typing import Any

import pytest

from campaigns.simulations.store_bugs.overrides import OVERRIDES, without
from raftstore.failures import ApplyFailed
from raftstore.raft import library
from raftstore.raft.consensus import SafetyViolation
from raftstore.raft.core import Raft
from raftstore.raft.engine import MAX_MESSAGE_BYTES
from raftstore.raft.interface import Outcome
from raftstore.raft.membership import Peer
from raftstore.raft.wal import Wal


def is_applied(outcomes: list[tuple[Outcome, Any]]) -> bool:
    return [outcome for outcome, _ in outcomes] == [Outcome.APPLIED]


# Each schedule returns whether Raft's guarantee held.


def a_repeated_append_then_a_new_leader(cluster: Any) -> bool:
    net = cluster("ABC")
    a = net.elect("A")
    net.connect_only("AB")
    net.clock.now_s += 1
    a.turn()
    heartbeat = net.queues["A", "B"][0]
    outcomes = a.propose(b"x")
    while not outcomes:
        net.run("AB", rounds=1)
    assert is_applied(outcomes)
    net.lose()
    net.queues["A", "B"].append(heartbeat)
    net.deliver("A", "B")
    net.connect_only("BC")
    net.elect("B", "BC")
    return bool(net["C"].applied == [b"x"])


def a_former_leader_catches_up_in_two_messages(cluster: Any) -> bool:
    """The first message ends before the entry that only the former leader has."""
    net = cluster("ABC")
    a = net.elect("A")
    large = b"x" * MAX_MESSAGE_BYTES
    a.propose(large)
    a.turn()
    net.deliver("A", "B")
    net["B"].turn()
    net.lose()
    net.connect_only("BC")
    a.propose(b"never replicated")
    a.turn()
    b = net.elect("B", "BC")
    b.raft.set_next_index("A", a.wal.last_index - 1)
    net.connect_only("ABC")
    with contextlib.suppress(SafetyViolation):  # The next message exposes the wrong commit.
        net.run()
    return bool(a.applied == [large])


def acknowledgements_arrive_two_terms_late(cluster: Any) -> bool:
    net = cluster("ABCDE")
    a = net.elect("A")
    net.connect_only("AB")
    for number in range(10):
        a.propose(b"x%d" % number)
    a.turn()
    net.deliver("A", "B")
    net["B"].turn()
    delayed = net.queues.pop(("B", "A"))
    net.connect_only("CDE")
    net.elect("D", "CDE")
    net.connect_only("AD")
    net.run("AD")
    net.connect_only("ACE")
    net.elect("A", "ACE")
    net.connect_only("AC")
    outcomes = [a.propose(b"on two of five members") for _ in range(10)]
    net.run("AC")
    net.queues["B", "A"] = delayed
    net.run("AC")
    return not any(outcomes)


def a_member_returns_with_a_higher_term(cluster: Any) -> bool:
    net = cluster("ABC")
    a = net.elect("A")
    net.connect_only("AB")
    a.raft.request_takeover("C")
    [(_, request)] = a.raft.take_ready()
    net["C"].raft.receive("A", request)
    a.propose(b"x")
    net.run()
    assert net["C"].raft.term > a.raft.term
    net.connect_only("ABC")
    net.run(rounds=100, step_s=0.5)
    return bool(net["C"].applied == [b"x"])


def a_vote_is_delivered_twice(cluster: Any) -> bool:
    net = cluster("ABCDE")
    net["A"].raft.expect_election(0.0)
    while net["A"].raft.term == 0:
        net.run(rounds=1)
    net.connect_only("AB")
    net["A"].turn()
    net.deliver("A", "B")
    net["B"].turn()
    net.queues["B", "A"].extend([*net.queues["B", "A"]])
    assert net.deliver("B", "A") == 2
    return not net["A"].raft.is_leader


def a_follower_loses_power_before_its_sync(cluster: Any) -> bool:
    net = cluster("ABC")
    a = net.elect("A")
    net.connect_only("AB")
    outcomes = a.propose(b"x")
    a.turn()
    net.deliver("A", "B")
    net.deliver("B", "A")
    a.turn()
    return not outcomes or net.restart("B").commands() == [b"x"]


def a_single_voter_loses_power_before_its_sync(cluster: Any) -> bool:
    net = cluster("A")
    a = net.elect("A")
    outcomes = a.propose(b"x")
    a.raft.doTick()
    return not outcomes or net.restart("A").commands() == [b"x"]


def a_command_raises(cluster: Any) -> bool:
    net = cluster("A")
    a = net.elect("A")
    a.propose(b"boom")
    with contextlib.suppress(ApplyFailed):
        for _ in range(4):
            with contextlib.suppress(ValueError):
                a.turn()
    return bool(a.applied == [b"boom"])


def a_callback_raises(cluster: Any) -> bool:
    net = cluster("A")
    a = net.elect("A")
    a.raft.propose(b"once", lambda outcome, result: 1 / 0)
    for _ in range(4):
        with contextlib.suppress(ZeroDivisionError):
            a.turn()
    return bool(a.applied == [b"once"])


SCHEDULES: dict[str, Callable[[Any], bool]] = {
    "TruncateOnlyOnConflict": a_repeated_append_then_a_new_leader,
    "CommitOnlyMatchedEntries": a_former_leader_catches_up_in_two_messages,
    "IgnoreStaleReplies": acknowledgements_arrive_two_terms_late,
    "AdoptHigherTerms": a_member_returns_with_a_higher_term,
    "CountEachVoteOnce": a_vote_is_delivered_twice,
    "PersistBeforeSending": a_follower_loses_power_before_its_sync,
    "CommitOnlyDurableEntries": a_single_voter_loses_power_before_its_sync,
    "StopOnApplyError": a_command_raises,
    "IsolateCallbacks": a_callback_raises,
}


@pytest.mark.parametrize("override", OVERRIDES)
def test_a_schedule_fails_when_this_override_alone_is_removed(
    cluster: Any, override: str, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.CRITICAL + 1)
    assert SCHEDULES[override](cluster)
    with without([override]):
        assert not SCHEDULES[override](cluster)


def test_a_leader_sends_no_entries_before_its_term_is_durable(cluster: Any) -> None:
    """A single voter wins without messages, so only this rule protects its learner."""
    net = cluster("A")
    a = net.elect("A")
    net.join("B")
    a.raft.change_members(lambda c: c.adding("B", Peer(("B",), "B")), lambda *_: None)
    net.run()
    a = net.restart("A")
    net.lose()
    a.raft.expect_election(0.0)
    a.raft.doTick()
    assert a.raft.is_leader
    assert not net.queues["A", "B"]
    a.turn()
    assert net.queues["A", "B"]


@contextlib.contextmanager
def traced(monkeypatch: pytest.MonkeyPatch) -> Iterator[dict[str, set[str]]]:
    """Record, for each kind of decision, the nearest function of the library on the stack.

    A decision is made by our code if no function of the library is on the stack.
    """
    makers: dict[str, set[str]] = {}

    def record(decision: str, depth: int) -> None:
        frame: Any = sys._getframe(depth)
        while frame and frame.f_code.co_filename != library.PATH:
            frame = frame.f_back
        while frame and frame.f_code.co_name in ("__setState", "__setCurrentTerm"):
            frame = frame.f_back
        is_library = frame and frame.f_code.co_filename == library.PATH
        makers.setdefault(decision, set()).add(frame.f_code.co_name if is_library else "ours")

    def set_attribute(self: Any, name: str, value: Any) -> None:
        old = vars(self).get(name, value)
        if name == "_SyncObj__raftCommitIndex" and value > old:
            is_library = sys._getframe(1).f_code.co_filename == library.PATH
            record("commit" if is_library else "commit by our code", 2)
        elif name == "_SyncObj__raftState" and value != old:
            record(("follow", "campaign", "lead")[value], 2)
        object.__setattr__(self, name, value)

    def watch(owner: type, name: str, decision: Callable[..., str]) -> None:
        original = getattr(owner, name)

        def method(self: Any, *arguments: Any) -> Any:
            record(decision(*arguments), 2)
            return original(self, *arguments)

        monkeypatch.setattr(owner, name, method)

    monkeypatch.setattr(Raft, "__setattr__", set_attribute)
    watch(Wal, "append", lambda entry: "no-op" if entry[0] == b"\x01" else "append")
    watch(Raft, "send", lambda peer, message: f"send {message['type']}")
    watch(Raft, "send_append", lambda peer, message: "send entries")
    yield makers


def test_the_library_makes_the_decisions_of_elections_writes_and_leader_changes(
    cluster: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Invariant: PySyncObj's own code decides elections, replication and commits.

    Implemented in `engine.Engine`.
    """
    net = cluster("ABC")
    with traced(monkeypatch) as makers:
        first = net.elect("A").propose(b"first")
        net.run()
        net["A"].raft.transfer_leadership("B", lambda _: None)
        net.run()
        second = net["B"].propose(b"second")
        net.run()
        net.connect_only("AC")
        net.run(rounds=100, step_s=0.5)
    assert is_applied(first)
    assert is_applied(second)
    assert [name for name in "ABC" if net[name].raft.is_leader] in (["A"], ["C"])
    assert makers.pop("send pre_vote_reply") == {"ours"}
    del makers["send pre_vote"]  # The library's election timer triggers our pre-vote.
    makers["follow"].discard("ours")  # A candidate whose election times out repeats the pre-vote.
    assert makers == {
        "campaign": {"_onTick"},
        "send vote": {"_onTick"},
        "send vote_reply": {"__onMessageReceived"},
        "lead": {"__onBecomeLeader"},
        "no-op": {"__onBecomeLeader", "__onMessageReceived"},
        "append": {"_checkCommandsToApply", "__onMessageReceived"},
        "send entries": {"__sendAppendEntries"},
        "send append_reply": {"__sendNextNodeIdx"},
        "commit": {"_onTick", "__onMessageReceived"},
        "send timeout_now": {"transferLeadership"},
        "follow": {"__onMessageReceived", "_onTick"},  # A higher term, and the quorum check.
    }


def test_5_2_one_vote_per_term_and_5_4_1_only_for_an_up_to_date_log(cluster: Any) -> None:
    """Invariant: A member votes once per term, and only for a candidate with an up-to-date log
    (Raft paper, 5.2, 5.4.1).

    Implemented in PySyncObj.
    """
    net = cluster("ABC")
    net.elect("A")
    b, last = net["B"], net["B"].wal.last_index

    def grants(candidate: str, term: int, last_term: int, last_index: int) -> bool:
        log = {"last_term": last_term, "last_index": last_index}
        b.raft.receive(candidate, {"type": "vote", "term": term, "by_transfer": True, **log})
        return any(message["granted"] for _, message in b.raft.take_ready())

    assert not grants("C", 2, 1, last - 1)
    assert not grants("C", 2, 0, last + 9)
    assert grants("C", 2, 1, last)
    assert not grants("A", 2, 1, last + 9)
    assert grants("A", 3, 2, 1)


def test_5_4_2_only_entries_of_the_own_term_are_committed_by_counting(cluster: Any) -> None:
    """Invariant: A leader commits by counting replicas only for entries of its own term (Raft
    paper, 5.4.2).

    Implemented in PySyncObj.
    """
    net = cluster("ABC")
    a = net.elect("A")
    net.connect_only("A")
    a.propose(b"old")
    net.run("A", rounds=30, step_s=0.5)
    old = a.wal.last_index
    net.connect_only("AB")
    net["B"].raft.peer_silenced("A")
    a.raft.expect_election(0.0)
    while not a.raft.is_leader:
        net.run("AB", rounds=1)
    net.connect_only("A")
    net.lose()
    for match, committed in ((old, old - 1), (old + 1, old + 1)):
        reply = {"term": a.raft.term, "accepted": True, "previous": 0, "match": match}
        a.raft.receive("B", {"type": "append_reply", **reply})
        a.turn()
        a.turn()
        assert a.raft.commit_index == committed
