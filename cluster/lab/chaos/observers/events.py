"""Collects the Kubernetes events that occur during a run, for its report."""

from __future__ import annotations

import json
from collections.abc import Callable, Collection
from typing import Any

from cluster.lab.chaos.observers.store_watch import StoreWatch
from cluster.lab.results.records import EventRecord
from raftstore.client import StoreClient
from raftstore.types import WatchBatch

PREFIX = b"/registry/events/"
EVENTS_MAX, MESSAGE_MAX = 1000, 300


class EventLog:
    """Collects Kubernetes events directly from the store, which works while API servers are
    down.

    It keeps the events of nodes and of `namespaces`, or of all namespaces if none are given. Events
    caused by the run's own load are omitted.
    """

    def __init__(
        self, store: StoreClient, namespaces: Collection[str], own: str, now: Callable[[], float]
    ) -> None:
        self._followed = StoreWatch(store, PREFIX, self._record)
        self._namespaces, self._own, self._now = namespaces, own, now
        self.rows: list[EventRecord] = []
        self.omitted = 0

    async def start(self) -> None:
        """Start collecting events from the store's current revision. Raises StoreError."""
        self._followed.start(await self._followed.newest())

    async def stop(self) -> None:
        await self._followed.stop()

    def _record(self, batch: WatchBatch) -> None:
        for change in batch.events:
            # A deleted event has no value, and an encrypted one cannot be read.
            if change.type == "put" and change.kv.value.startswith(b"{"):
                self._add(json.loads(change.kv.value))

    def _add(self, event: dict[str, Any]) -> None:
        about = event.get("involvedObject") or {}
        kind, namespace = about.get("kind", ""), about.get("namespace", "")
        is_relevant = namespace in self._namespaces if self._namespaces else namespace != self._own
        if kind != "Node" and not (namespace and is_relevant):
            return
        if len(self.rows) >= EVENTS_MAX:
            self.omitted += 1
            return
        self.rows.append({
            "atSeconds": round(max(0.0, self._now()), 2), "type": event.get("type", "Normal"),
            "reason": event.get("reason", ""), "namespace": namespace,
            "object": f"{kind.lower()}/{about.get('name', '')}",
            "message": event.get("message", "")[:MESSAGE_MAX],
        })  # fmt: skip
