"""The time limit of an operation."""

from __future__ import annotations

import time

from cluster.lifecycle.errors import LifecycleError, NotReady

_LONGER = "try again with a longer --wait, or with --retain to see what runs"
LONGEST_S = 600.0
"""Timeout with `--wait 0` for the steps that the command cannot skip."""


class Deadline:
    """The `--wait` timeout, which all startup phases share.

    With a timeout of 0, the command waits only for steps that it cannot skip.
    """

    def __init__(self, wait_s: float) -> None:
        self.wait_s = wait_s
        self._ends_s = time.monotonic() + (wait_s or LONGEST_S)

    def left_s(self) -> float:
        return max(0.0, self._ends_s - time.monotonic())

    def failure(self, error: Exception, hint: str) -> LifecycleError:
        """Return the error to show for a phase that failed with `error`."""
        if self.left_s() > 0:
            return LifecycleError(str(error), hint=hint)
        text = f"not ready after {self.wait_s:.0f} s: {error}"
        return NotReady(text, hint=f"{_LONGER}; {hint}" if hint else _LONGER)
