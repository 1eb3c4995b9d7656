"""Derives an endless schedule of API faults from a seed, and injects it."""

from __future__ import annotations

import logging
import random
from collections.abc import Iterator
from typing import Any, NamedTuple

from actors.injection import Fault, Injection
from actors.seams.clock import Clock
from cluster.apiserver.injection import rules

log = logging.getLogger(__name__)

PAUSE_S = (0.5, 3.0)
DURATION_S = (0.05, 0.5)
_FOR_ALL: tuple[dict[str, Any], ...] = (
    {"effect": rules.DELAY, "delay_s": 0.1},
    {"effect": rules.ERROR, "code": 429, "retry_after_s": 1},
    {"effect": rules.CUT_WATCHES},
    {"effect": rules.HOLD_WATCHES},
    {"effect": rules.SKIP_EVENTS},
)
"""client-go retries after these by itself, so a test's own requests still succeed."""
_FOR_CHOSEN: tuple[dict[str, Any], ...] = (
    {"effect": rules.ERROR, "code": 409},
    {"effect": rules.ERROR, "code": 500},
    {"effect": rules.ERROR, "code": 503},
    {"effect": rules.LOST_ANSWER},
)
"""These reach the caller as errors of its writes."""


class Episode(NamedTuple):
    pause_s: float
    """The time without faults before the episode."""
    duration_s: float
    settings: dict[str, Any]


def schedule(seed: int, clients: str) -> Iterator[Episode]:
    """Generate an endless sequence of fault episodes from a seed.

    `clients` is a pattern for the user agents whose writes may also fail, or is empty.
    """
    draws = random.Random(seed)
    requests = {"user_agent": clients, "verbs": sorted(rules.WRITES)}
    choices = [*_FOR_ALL, *({**each, "requests": requests} for each in _FOR_CHOSEN if clients)]
    while True:
        yield Episode(draws.uniform(*PAUSE_S), draws.uniform(*DURATION_S), draws.choice(choices))


async def inject(fault: Fault, episodes: Iterator[Episode], clock: Clock) -> None:
    """Inject the scheduled API faults one after another until cancelled, and log their effects."""
    for number, episode in enumerate(episodes, 1):
        await clock.sleep(episode.pause_s)
        injection = Injection("api", episode.settings, episode.duration_s)
        undo = fault.begin(injection)
        assert callable(undo)
        try:
            await clock.sleep(episode.duration_s)
            if injection.measure is not None:
                injection.measure()
        finally:
            undo()
        effects = [f"{count} {name}" for name, count in injection.observed.items() if count]
        name = f"{episode.settings['effect']} {episode.settings.get('code', '')}".strip()
        text = "fault %d: %s for %.2f s: %s"
        log.warning(text, number, name, episode.duration_s, ", ".join(effects) or "no effect")
