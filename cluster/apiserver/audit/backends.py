"""The audit backends: a file, a webhook or both."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any, Protocol

from actors.seams import Seams
from actors.tasks import Tasks
from cluster.apiserver.audit.log_file import AuditLog
from cluster.apiserver.audit.policy import RECEIVED
from cluster.apiserver.audit.sender import Sender
from cluster.apiserver.audit.webhook import AuditWebhook
from cluster.machinery import status
from cluster.machinery.status import ApiError

BATCH = "batch"
Sent = asyncio.Future[Any]
"""Completes when an event is delivered or dropped. An ApiError rejects the request."""

BLOCKING, STRICT = "blocking", "blocking-strict"


class BlockingWebhook:
    """An audit webhook backend that blocks each request until its events are delivered.

    As in Kubernetes, the request also continues once the retries are exhausted. In the
    `blocking-strict` mode, it fails with a 500 if its RequestReceived event cannot be delivered.
    The config keys are `kubeconfig` (a path), `mode` and `initial_backoff_s`.
    """

    def __init__(self, seams: Seams, config: Mapping[str, Any]) -> None:
        self._strict = config["mode"] == STRICT
        self._sender = Sender(seams, config)
        self._tasks = Tasks(seams.clock)

    @property
    def dropped(self) -> int:
        """The number of events that could not be delivered."""
        return self._sender.dropped

    def start(self) -> None:
        """Do nothing, because there is no background task."""

    async def stop(self) -> None:
        """Cancel the deliveries in progress, whose requests are also being cancelled."""
        await self._tasks.stop()

    def put(self, event: dict[str, Any]) -> asyncio.Task[None]:
        """Start sending an event. The request must await the task, which may raise ApiError."""
        return self._tasks.run("audit event", self._send(event), expected=ApiError)

    async def _send(self, event: dict[str, Any]) -> None:
        taken = await self._sender.send([event])
        if not taken and self._strict and event["stage"] == RECEIVED:
            raise status.internal_error("the audit webhook does not take the event")


class Backend(Protocol):
    """An audit backend. `put` never blocks, but may return a future that the caller must await."""

    def start(self) -> None: ...

    async def stop(self) -> None: ...

    def put(self, event: dict[str, Any]) -> Sent | None: ...


class Backends:
    """The configured backends: `log` (`AuditLog`) and `webhook` (batch or blocking mode)."""

    def __init__(self, seams: Seams, config: Mapping[str, Any]) -> None:
        self._all: list[Backend] = []
        if config.get("log"):
            self._all.append(AuditLog(config))
        if config.get("webhook"):
            self._all.append(_webhook(seams, config["webhook"]))
        if not self._all:
            raise ValueError("audit: a policy needs a log or a webhook")

    def start(self) -> None:
        for each in self._all:
            each.start()

    async def stop(self) -> None:
        await asyncio.gather(*(each.stop() for each in self._all))

    def put(self, event: dict[str, Any]) -> Sent | None:
        waiting = [sent for each in self._all if (sent := each.put(event)) is not None]
        return asyncio.gather(*waiting) if waiting else None


def _webhook(seams: Seams, config: Mapping[str, Any]) -> Backend:
    """Build the webhook backend. Raises ValueError for an unknown mode."""
    mode = config.get("mode", BATCH)
    if mode in (BLOCKING, STRICT):
        return BlockingWebhook(seams, config)
    if mode != BATCH:
        raise ValueError(
            f"audit webhook: mode must be {BATCH}, {BLOCKING} or {STRICT}, not {mode!r}"
        )
    return AuditWebhook(seams, config)
