"""Priority levels, with fair queues for the requests that wait for a free seat.

A flow's hash selects a subset (hand) of the queues, and a request joins the shortest queue in the
hand. With this shuffle sharding, a busy flow shares few queues with a quiet flow. Queues are served
by start-time fair queuing (Goyal, Vin, Cheng 1996): the queue that has used the fewest seats goes
next.
"""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field

from actors.prometheus import Histogram
from actors.seams.clock import Clock
from cluster.apiserver.fairness.borrowing import Demand

QUEUE_WAIT_S = 15.0
"""A quarter of the request timeout, as in Kubernetes."""
UTILIZATION_BOUNDS = (0, 0.1, 0.2, 0.3, 0.4, 0.5, 0.6, 0.7, 0.8, 0.9, 0.95, 0.99, 1)


class Rejected(Exception):
    """No seat is free and the request cannot be queued. The message is upstream's reason string."""


@dataclass(frozen=True)
class Shape:
    """A priority level's configuration. If `queues` is 0, excess requests are rejected.

    `seats` is None if the level is unlimited. `nominal` is the level's share of the server's seats.
    `least` is the number of seats left after maximum lending, and `most` is the number after
    maximum borrowing.
    """

    seats: int | None
    queues: int = 0
    hand_size: int = 1
    queue_length: int = 0
    nominal: int = 0
    least: int = 0
    most: int = 0


@dataclass
class _Queue:
    """A request queue. `start` is the virtual time at which its next request may start."""

    waiting: deque[tuple[asyncio.Future[None], int]] = field(default_factory=deque)
    start: float = 0.0


class Level:
    """A priority level, which limits the number of concurrent requests.

    Call `enter` before serving a request, and pass the returned seats to `leave` afterwards.
    `limit` is the current number of seats, after lending and borrowing.
    """

    def __init__(self, shape: Shape, clock: Clock) -> None:
        self.shape, self._clock = shape, clock
        self.limit = shape.seats
        self.seats_used = 0
        self.waiting = 0
        self.rejected = 0
        self.demand = Demand(clock.now())
        self._seats_waited_for = 0
        self._queues = [_Queue() for _ in range(shape.queues)]
        self._virtual = 0.0
        self._utilization, self._observed_s = Histogram(UTILIZATION_BOUNDS), clock.now()

    def utilization(self) -> Histogram:
        """Return the share of the seats in use, with one observation for each nanosecond."""
        self._account()
        return self._utilization

    async def enter(self, flow: int, seats: int) -> int:
        """Wait for seats and return their number. `flow` is a 64-bit hash. Raises Rejected."""
        if self.shape.seats is not None:
            seats = min(seats, self.shape.seats)
        if not self.waiting and self._fits(seats):
            self._account(seats)
            return seats
        if not self._queues:
            self.rejected += 1
            raise Rejected("concurrency-limit")
        await self._wait(self._queue_of(flow), seats)
        return seats

    def leave(self, seats: int) -> None:
        """Release seats and dispatch waiting requests."""
        self._account(-seats)
        self._dispatch()

    def adjust(self, limit: int) -> None:
        """Change the number of seats. Running requests keep theirs."""
        self._account()
        self.limit = limit
        self._dispatch()

    def _fits(self, seats: int) -> bool:
        """Return whether enough seats are free for a request.

        A request that needs more seats than the level has can run when the level is idle.
        """
        return self.limit is None or not self.seats_used or self.seats_used + seats <= self.limit

    def _account(self, seats: int = 0) -> None:
        """Update the statistics, and add `seats` to the seats in use."""
        now_s = self._clock.now()
        if self.limit:
            elapsed_ns = round((now_s - self._observed_s) * 1e9)
            self._utilization.observe(self.seats_used / self.limit, elapsed_ns)
        self._observed_s = now_s
        self.seats_used += seats
        self.demand.set(self.seats_used + self._seats_waited_for, now_s)

    def _queue_of(self, flow: int) -> _Queue:
        hand = [self._queues[at] for at in dealt(flow, len(self._queues), self.shape.hand_size)]
        return min(hand, key=lambda queue: len(queue.waiting))

    async def _wait(self, queue: _Queue, seats: int) -> None:
        if len(queue.waiting) >= self.shape.queue_length:
            self.rejected += 1
            raise Rejected("queue-full")
        turn: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        if not queue.waiting:
            queue.start = max(queue.start, self._virtual)
        entry = (turn, seats)
        queue.waiting.append(entry)
        self.waiting += 1
        self._seats_waited_for += seats
        self._account()
        timer = self._clock.call_later(QUEUE_WAIT_S, _expire, turn)
        try:
            await turn
        except BaseException:
            self._forget(queue, entry)
            raise
        finally:
            timer.cancel()

    def _forget(self, queue: _Queue, entry: tuple[asyncio.Future[None], int]) -> None:
        """Remove a cancelled request from its queue, or release the seats it was just given."""
        turn, seats = entry
        if entry in queue.waiting:
            queue.waiting.remove(entry)
            self.waiting -= 1
            self._seats_waited_for -= seats
            self._account()
        elif turn.done() and not turn.cancelled() and turn.exception() is None:
            self.leave(seats)
        if turn.done() and not turn.cancelled() and isinstance(turn.exception(), Rejected):
            self.rejected += 1

    def _dispatch(self) -> None:
        while self.waiting:
            queue = min((q for q in self._queues if q.waiting), key=lambda q: q.start)
            turn, seats = queue.waiting[0]
            if not self._fits(seats):
                return
            queue.waiting.popleft()
            self.waiting -= 1
            self._seats_waited_for -= seats
            if turn.done():
                self._account()
                continue
            self._virtual = queue.start
            queue.start += seats
            self._account(seats)
            turn.set_result(None)


def _expire(turn: asyncio.Future[None]) -> None:
    if not turn.done():
        turn.set_exception(Rejected("time-out"))


def dealt(flow: int, queues: int, hand_size: int) -> Sequence[int]:
    """Select a flow's distinct queues from its hash, for shuffle sharding."""
    hand: list[int] = []
    for left in range(queues, queues - min(hand_size, queues), -1):
        flow, card = divmod(flow, left)
        for earlier in sorted(hand):
            card += earlier <= card
        hand.append(card)
    return hand
