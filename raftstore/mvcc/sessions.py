"""Makes writes exactly-once by recording the responses to each client's recent requests.

A client opens a session and gives each write a sequence number. Each write also contains the lowest
sequence number for which the client has no response, which acknowledges all lower numbers. A retry
gets the recorded response and is not executed again (Ongaro's thesis, section 6.3).

Only a limited number of sessions and responses are kept. A retry whose response was evicted fails
with SessionExpired.
"""

from __future__ import annotations

from typing import Any

from raftstore.errors import SessionExpired

MAX_SESSIONS = 4096
MAX_ANSWERS = 4096
"""The limit per session. Clients have far fewer requests in flight."""


class Session:
    """A client session, with the recorded response for each sequence number from `floor`
    upwards.
    """

    __slots__ = ("answers", "floor")

    def __init__(self, floor: int = 0) -> None:
        self.floor = floor
        self.answers: dict[int, bytes] = {}

    def acknowledge(self, floor: int) -> None:
        """Discard the recorded responses with sequence numbers below `floor`.

        The client has received these responses, so it will not retry their requests.
        """
        if floor <= self.floor:
            return
        if floor - self.floor <= len(self.answers):
            for sequence in range(self.floor, floor):
                self.answers.pop(sequence, None)
        else:
            self.answers = {s: a for s, a in self.answers.items() if s >= floor}
        self.floor = floor

    def record(self, sequence: int, answer: bytes) -> None:
        self.answers[sequence] = answer
        if len(self.answers) > MAX_ANSWERS:
            self.acknowledge(min(self.answers) + 1)


class Sessions:
    """The open sessions, in least recently used order."""

    def __init__(self) -> None:
        self._sessions: dict[int, Session] = {}

    def __len__(self) -> int:
        return len(self._sessions)

    def open(self, client: int) -> None:
        """Open a session if it does not exist, evicting the least recently used session if
        necessary.
        """
        self._sessions[client] = self._sessions.pop(client, Session())
        if len(self._sessions) > MAX_SESSIONS:
            del self._sessions[next(iter(self._sessions))]

    def close(self, client: int) -> None:
        self._sessions.pop(client, None)

    def enter(self, client: int, sequence: int, acknowledged: int) -> Session:
        """Return the session for the request with this sequence number. Raises SessionExpired."""
        session = self._sessions.pop(client, None)
        if session is None:
            raise SessionExpired("session was closed or evicted")
        self._sessions[client] = session
        session.acknowledge(acknowledged)
        if sequence < session.floor:
            raise SessionExpired("the response to this request is no longer retained")
        return session

    def dump(self) -> list[Any]:
        return [[c, s.floor, list(map(list, s.answers.items()))] for c, s in self._sessions.items()]

    def load(self, dumped: list[Any]) -> None:
        self._sessions = {}
        for client, floor, answers in dumped:
            session = self._sessions[client] = Session(floor)
            session.answers = {sequence: answer for sequence, answer in answers}
