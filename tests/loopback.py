"""Loopback ranges for each pytest worker. Without root, all workers share one network."""

from __future__ import annotations

import os

_WORKER = int(os.environ.get("PYTEST_XDIST_WORKER", "gw0").removeprefix("gw"))

NETWORK = 130 + 2 * (_WORKER % 32)
"""This worker owns 127.NETWORK.0.0/15, which no cluster of `raykube up` uses."""
