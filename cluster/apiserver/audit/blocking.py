"""The blocking audit webhook, which sends each event before the request continues."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Any

from actors.seams import Seams
from actors.tasks import Tasks
from cluster.apiserver.audit.policy import RECEIVED
from cluster.apiserver.audit.sender import Sender
from cluster.machinery import status
from cluster.machinery.status import ApiError

BLOCKING, STRICT = "blocking", "blocking-strict"


class BlockingWebhook:
    """Config: kubeconfig (a file), mode, initial_backoff_s.

    As upstream, a request waits until its events are delivered or the retries are exhausted.
    `blocking-strict` fails a request with a 500 if its RequestReceived event cannot be delivered.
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
