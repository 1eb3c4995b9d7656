"""Computes the activation times of a Chaos Mesh Schedule. This module does no I/O."""

from __future__ import annotations

from datetime import UTC, tzinfo
from zoneinfo import ZoneInfo

from cluster.lab.chaos.mesh import values
from cluster.machinery import cron, cron_times


class Activations:
    """A parsed schedule: `@every`, or a cron expression with optional seconds and time zone.

    The constructor raises ValueError for an invalid schedule.
    """

    def __init__(self, text: str, at: str) -> None:
        self._every_s, self._seconds = 0, [0]
        self._zone: tzinfo = UTC
        words = text.split()
        if len(words) == 2 and words[0] == "@every":
            self._every_s = max(1, int(values.seconds(words[1], at)))
            return
        try:
            if words and words[0].startswith(("TZ=", "CRON_TZ=")):
                self._zone = ZoneInfo(words.pop(0).partition("=")[2])
            if len(words) == 6:  # Seconds have the syntax and the range of minutes.
                self._seconds = sorted(cron.parse(f"{words.pop(0)} * * * *").minutes)
            self._cron = cron.parse(" ".join(words))
        except (ValueError, KeyError, OSError) as error:
            values.reject(at, f"{text!r} is not a valid schedule: {error}")
        if self._cron.every_s or cron_times.next_after(self._cron, 0.0, self._zone) is None:
            values.reject(at, f"{text!r} matches no date")

    def after(self, unix_s: float) -> float:
        """Return the first activation time after `unix_s`, or infinity if there is none."""
        if self._every_s:
            return unix_s + self._every_s
        minute_s = cron_times.next_after(self._cron, unix_s - 60, self._zone)
        if minute_s is not None and minute_s + self._seconds[-1] <= unix_s:
            minute_s = cron_times.next_after(self._cron, minute_s, self._zone)
        if minute_s is None:
            return float("inf")
        return next(minute_s + each for each in self._seconds if minute_s + each > unix_s)

    def first_since(self, missed_s: float, unix_s: float) -> float:
        """Return the first activation time after `unix_s`.

        An `@every` schedule stays aligned with the earlier activation time `missed_s`.
        """
        phase_s = (unix_s - missed_s) % self._every_s if self._every_s else 0.0
        return self.after(unix_s - phase_s)
