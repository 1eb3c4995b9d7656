"""Controls QEMU through its machine protocol (QMP), and keeps the clocks of two guests in step."""

from __future__ import annotations

import calendar
import contextlib
import json
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import IO, Any

_POLL_S = 0.2
_DRIFT_MAX_S = 1
"""The resolution of a guest's hardware clock."""


class Monitor:
    """The connection to one QEMU process, which several threads may use."""

    def __init__(self, requests: IO[bytes], responses: IO[bytes]) -> None:
        self._requests = requests
        self._responses = responses
        self._lock = threading.Lock()

    def execute(self, command: str, **arguments: str) -> Any:
        with self._lock:
            request = json.dumps({"execute": command, "arguments": arguments})
            self._requests.write(request.encode() + b"\n")
            self._requests.flush()
            for line in self._responses:  # The greeting and events arrive in the same stream.
                response = json.loads(line)
                if "error" in response:
                    raise OSError(f"QEMU rejected {command}: {response['error']}")
                if "return" in response:
                    return response["return"]
        raise OSError(f"QEMU exited before it responded to {command}")

    def clock_s(self) -> int:
        """Return the time of the guest's hardware clock, which only x86-64 boards expose."""
        clock = self.execute("qom-get", path="/machine", property="rtc-time")
        date = (clock["tm_year"] + 1900, clock["tm_mon"] + 1, clock["tm_mday"])
        return calendar.timegm((*date, clock["tm_hour"], clock["tm_min"], clock["tm_sec"]))


@contextlib.contextmanager
def constant_skew(first: Monitor, second: Monitor, skew_s: float) -> Iterator[None]:
    """Keep the second guest's clock `skew_s` ahead, by pausing the guest that gains time.

    An emulated guest's clock runs slower while the guest is busy. An idle peer would otherwise
    gain minutes, and its requests to the busy guest would time out.
    """
    done = threading.Event()

    def regulate() -> None:
        while not done.wait(_POLL_S):
            drift_s = second.clock_s() - first.clock_s() - skew_s
            first.execute("stop" if drift_s < -_DRIFT_MAX_S else "cont")
            second.execute("stop" if drift_s > _DRIFT_MAX_S else "cont")

    def resume_both(_: object) -> None:
        for monitor in (first, second):
            with contextlib.suppress(OSError):
                monitor.execute("cont")

    with ThreadPoolExecutor(1) as pool:
        regulator = pool.submit(regulate)
        # If one QEMU exits, a command in its paused peer must not hang.
        regulator.add_done_callback(resume_both)
        try:
            yield
        finally:
            done.set()
        regulator.result()
