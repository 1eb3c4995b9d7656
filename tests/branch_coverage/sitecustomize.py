"""Saves the coverage of Ray's workers periodically, because Ray stops them with SIGKILL.

The saving thread starts with a worker's first other thread. Before that, the process may still fork
or enter a namespace, which needs a single thread.
"""

import os
import sys
import threading
import time

PERIOD_S = 10
start = threading.Thread.start


def save_periodically(measurement) -> None:
    while True:
        time.sleep(PERIOD_S)
        measurement.save()


def start_with_saver(thread: threading.Thread) -> None:
    if "RAY_RAYLET_PID" in os.environ and (
        measurement := sys.modules["coverage"].Coverage.current()
    ):
        threading.Thread.start = start
        threading.Thread(target=save_periodically, args=[measurement], daemon=True).start()
    start(thread)


if "coverage" in sys.modules:
    threading.Thread.start = start_with_saver
