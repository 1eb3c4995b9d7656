"""Publishes the supervisor's status: state changes immediately, and counters once a second."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

from actors.seams.clock import Clock, TimerHandle

Picture = dict[str, Any]

_NUMBERS_S = 1.0
"""Counters change at every probe, so their publication is rate-limited."""


class Publisher:
    def __init__(
        self, clock: Clock, picture: Callable[[], Picture], publish: Callable[[Picture], None]
    ) -> None:
        self._clock, self._picture, self._publish = clock, picture, publish
        self._published: Picture = {}
        self._published_states: Picture = {}
        self._timer: TimerHandle | None = None

    def changed(self) -> None:
        """Publish the status of the actors if it has changed.

        A state change is published immediately, and a change in counters after a short delay.
        """
        picture = self._picture()
        if _states(picture) != self._published_states:
            self._publish_now()
        elif picture != self._published and self._timer is None:
            self._timer = self._clock.call_later(_NUMBERS_S, self._publish_now)

    def probed(self, before: dict[str, Any], after: dict[str, Any]) -> None:
        """Publish the status if an actor's health probe result differs from its previous result.

        If only counters differ, the update is delayed, which is cheaper than calling `changed`.
        """
        if _no_numbers(before) != _no_numbers(after):
            self.changed()
        elif before != after and self._timer is None:
            self._timer = self._clock.call_later(_NUMBERS_S, self._publish_now)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None

    def _publish_now(self) -> None:
        self.stop()
        self._published = self._picture()
        self._published_states = _states(self._published)
        self._publish(self._published)


def _states(picture: Picture) -> Picture:
    return {name: entry | {"facts": _no_numbers(entry["facts"])} for name, entry in picture.items()}


def _no_numbers(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: _no_numbers(each) for key, each in value.items()}
    return None if type(value) in (int, float) else value
