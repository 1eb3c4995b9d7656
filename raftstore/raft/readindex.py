"""ReadIndex: the leader confirms its leadership once for all waiting reads (thesis 6.4)."""

from __future__ import annotations

from collections.abc import Callable, Collection

from raftstore.raft import consensus


class ReadIndex:
    """Tracks one confirmation round at a time. Reads that arrive meanwhile share the next. Pure.

    `begin(round)` sends the round to the followers, and `answered` counts each response. A
    confirmed round passes the commit index from its start to all its reads.
    """

    def __init__(self, name: str, voters: Collection[str], begin: Callable[[int], None]) -> None:
        self._name, self.voters, self._begin = name, voters, begin
        self._round = 0
        self._running: list[Callable[[int | None], None]] = []
        self._next: list[Callable[[int | None], None]] = []
        self._index = 0
        self._answers: set[str] = set()

    def add(self, done: Callable[[int | None], None]) -> None:
        """Queue a read. `done` gets the index to wait for, or None if the leadership is lost."""
        self._next.append(done)

    def start(self, commit_index: int) -> None:
        """Begin a round if reads are waiting and no round is running."""
        if self._running or not self._next:
            return
        self._running, self._next = self._next, []
        self._round += 1
        self._index, self._answers = commit_index, {self._name}
        self._begin(self._round)
        self._finish_if_confirmed()

    def follow(self, voters: Collection[str]) -> None:
        """Change the set of voters. The responses so far may then form a quorum."""
        self.voters = voters
        if self._running:
            self._finish_if_confirmed()

    def answered(self, peer: str, round_number: int) -> None:
        if round_number == self._round and self._running:
            self._answers.add(peer)
            self._finish_if_confirmed()

    def repeat(self) -> None:
        """Send the running round again, since a message may have been lost with its link."""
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
