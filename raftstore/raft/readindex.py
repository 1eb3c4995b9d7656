"""ReadIndex: the leader confirms its leadership once for all waiting reads (thesis 6.4)."""

from __future__ import annotations

from collections.abc import Callable, Collection

from raftstore.raft import consensus


class ReadIndex:
    """Batches linearizable reads into rounds of leadership confirmation.

    One round runs at a time, and reads that arrive during a round share the next one.
    `begin(round)` sends the round to the followers, and `answered` counts each response. When a
    quorum has responded, each read receives the commit index from the start of its round.
    """

    def __init__(self, name: str, voters: Collection[str], begin: Callable[[int], None]) -> None:
        self._name, self.voters, self._begin = name, voters, begin
        self._round = 0
        self._running: list[Callable[[int | None], None]] = []
        self._next: list[Callable[[int | None], None]] = []
        self._index = 0
        self._answers: set[str] = set()

    def add(self, done: Callable[[int | None], None]) -> None:
        """Queue a linearizable read for the next leadership confirmation.

        `done` is called with the log index that must be applied before the read, or with None if
        this member has lost the leadership.
        """
        self._next.append(done)

    def start(self, commit_index: int) -> None:
        """Start a round of leadership confirmation, if reads are waiting and no round is in
        progress.
        """
        if self._running or not self._next:
            return
        self._running, self._next = self._next, []
        self._round += 1
        self._index, self._answers = commit_index, {self._name}
        self._begin(self._round)
        self._finish_if_confirmed()

    def follow(self, voters: Collection[str]) -> None:
        """Update the set of voters, and finish the round if its responses now form a quorum."""
        self.voters = voters
        if self._running:
            self._finish_if_confirmed()

    def answered(self, peer: str, round_number: int) -> None:
        if round_number == self._round and self._running:
            self._answers.add(peer)
            self._finish_if_confirmed()

    def repeat(self) -> None:
        """Resend the current round, because a broken link may have lost a message."""
        if self._running:
            self._begin(self._round)

    def abandon(self) -> None:
        """Fail all reads, because the leadership was lost."""
        failed = [*self._running, *self._next]
        self._running, self._next = [], []
        for done in failed:
            done(None)

    def _finish_if_confirmed(self) -> None:
        if consensus.is_quorum(self._answers, self.voters):
            finished, self._running = self._running, []
            for done in finished:
                done(self._index)
