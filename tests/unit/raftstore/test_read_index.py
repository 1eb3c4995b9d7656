"""Rounds by which a leader proves that it still leads, without a network."""

from __future__ import annotations

from raftstore.raft.readindex import ReadIndex


def _rounds(*voters: str) -> tuple[ReadIndex, list[int], list[int | None]]:
    asked: list[int] = []
    told: list[int | None] = []
    rounds = ReadIndex("a", voters, asked.append)
    rounds.add(told.append)
    return rounds, asked, told


def test_reads_get_the_commit_index_after_a_majority_responds() -> None:
    """Invariant: A linearizable read waits until a majority of the current voters has acknowledged
    a message sent after the read arrived (thesis 6.4).

    Implemented in `readindex.ReadIndex`.
    """
    rounds, asked, told = _rounds("a", "b", "c")
    rounds.start(7)
    assert (asked, told) == ([1], [])
    rounds.answered("b", 1)
    assert told == [7]


def test_a_response_to_an_earlier_round_is_ignored() -> None:
    rounds, _, told = _rounds("a", "b", "c")
    rounds.start(7)
    rounds.answered("b", 0)
    assert told == []


def test_a_round_does_not_wait_for_a_voter_that_has_left() -> None:
    rounds, _, told = _rounds("a", "b")
    rounds.start(7)
    rounds.follow(("a",))
    assert told == [7]


def test_a_response_from_a_former_voter_is_ignored() -> None:
    rounds, _, told = _rounds("a", "b", "c", "d", "e")
    rounds.start(7)
    rounds.answered("b", 1)
    rounds.follow(("a", "c", "d"))
    assert told == []
    rounds.answered("c", 1)
    assert told == [7]


def test_reads_on_a_deposed_leader_fail() -> None:
    rounds, _, told = _rounds("a", "b", "c")
    rounds.start(7)
    rounds.abandon()
    assert told == [None]
