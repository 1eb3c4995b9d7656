"""The rules that we add to the library, by section of the Raft paper."""

from __future__ import annotations

import pytest
from hypothesis import given
from hypothesis import strategies as st

from raftstore.raft import consensus
from raftstore.raft.consensus import Position, SafetyViolation


class ListLog:
    """Entries of the given terms at indexes from `first_index` on."""

    def __init__(self, terms: list[int], first_index: int = 1) -> None:
        self.terms, self.first_index = terms, first_index

    @property
    def last_index(self) -> int:
        return self.first_index + len(self.terms) - 1

    def term_at(self, index: int) -> int:
        return self.terms[index - self.first_index]


def entries(first: int, *terms: int) -> list[consensus.Entry]:
    return [(b"", index, term) for index, term in enumerate(terms, first)]


def test_5_3_an_append_that_does_not_match_is_left_for_the_library_to_reject() -> None:
    log, new = ListLog([1, 1, 2]), entries(6, 3)
    assert consensus.skip_present(log, 1, Position(1, 5), new) == (Position(1, 5), new)
    assert consensus.skip_present(log, 1, Position(3, 3), []) == (Position(3, 3), [])


def test_5_3_a_conflicting_term_is_skipped_as_a_whole() -> None:
    log = ListLog([1, 1, 2, 2, 2])
    assert consensus.before_conflicting_term(log, 1, 5) == 2
    assert consensus.before_conflicting_term(log, 3, 5) == 3


def test_5_3_only_a_conflicting_entry_truncates() -> None:
    log = ListLog([1, 1, 1, 1])
    assert consensus.skip_present(log, 1, Position(1, 1), entries(2, 1)) == (Position(1, 2), ())
    conflicting = consensus.skip_present(log, 1, Position(1, 1), entries(2, 1, 2))
    assert conflicting == (Position(1, 2), entries(3, 2))


def test_5_4_3_a_committed_entry_is_never_truncated() -> None:
    """Invariant: A committed entry is never truncated; a member that is asked to truncate one stops
    (Raft paper, 5.4.3).

    Implemented in `consensus.skip_present`, `node.RaftNode._fail`.
    """
    with pytest.raises(SafetyViolation):
        consensus.skip_present(ListLog([1, 1, 1]), 3, Position(1, 1), entries(2, 2))
    with pytest.raises(SafetyViolation):
        consensus.skip_present(ListLog([1, 1, 1]), 3, Position(2, 3), [])


def test_7_entries_before_the_log_are_covered_by_the_snapshot() -> None:
    log = ListLog([2, 2], first_index=10)
    moved = consensus.skip_present(log, 10, Position(1, 7), entries(8, 1, 1, 2, 2, 3))
    assert moved == (Position(2, 11), entries(12, 3))


def test_thesis_9_6_no_pre_vote_while_a_leader_is_alive_or_for_an_old_term() -> None:
    own = Position(2, 5)
    assert consensus.grants_pre_vote(2, 3, own, own, leader_is_alive=False)
    assert not consensus.grants_pre_vote(2, 3, own, own, leader_is_alive=True)
    assert not consensus.grants_pre_vote(3, 3, own, own, leader_is_alive=False)


@pytest.mark.parametrize(("members", "majority"), [(1, 1), (2, 2), (3, 2), (4, 3), (5, 3)])
def test_a_quorum_is_a_majority_of_distinct_members(members: int, majority: int) -> None:
    names = [str(i) for i in range(members)]
    assert consensus.is_quorum(names[:majority], names)
    assert not consensus.is_quorum(names[: majority - 1] * 3 + ["stranger"], names)


@given(st.data())
def test_appending_what_a_leader_has_always_makes_the_logs_equal(data: st.DataObject) -> None:
    leader = sorted(data.draw(st.lists(st.sampled_from([2, 4, 6]), min_size=1, max_size=8)))
    shared = data.draw(st.integers(1, len(leader)))
    other_terms = [term for term in (1, 3, 5, 7) if term > leader[shared - 1]]  # one leader each
    tail = sorted(data.draw(st.lists(st.sampled_from(other_terms), max_size=5)))
    follower = ListLog(leader[:shared] + tail)
    next_index = len(leader) + 1
    for _ in range(30):
        previous = Position(leader[next_index - 2], next_index - 1)
        moved, new = consensus.skip_present(
            follower, 1, previous, entries(next_index, *leader[next_index - 1 :])
        )
        if moved.index > follower.last_index:
            next_index = follower.last_index + 1
        elif follower.term_at(moved.index) != moved.term:
            next_index = consensus.before_conflicting_term(follower, 1, moved.index) + 1
        else:
            follower.terms[moved.index : moved.index + len(new)] = [term for _, _, term in new]
            break
    assert follower.terms[: len(leader)] == leader
