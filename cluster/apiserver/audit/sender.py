"""Sends EventLists to an audit webhook, with retries and back-off."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

from actors.seams import Seams
from cluster.apiserver.audit import policy
from cluster.apiserver.remote import KubeconfigWebhook, RemoteError

log = logging.getLogger(__name__)

ATTEMPTS, INITIAL_BACKOFF_S, FACTOR = 5, 10.0, 1.5
"""Upstream's --audit-webhook-initial-backoff and its retry policy."""


class Sender:
    """Sends audit events to a webhook. `dropped` counts the events that were not delivered.

    The config keys are `kubeconfig` (a path) and `initial_backoff_s`.
    """

    def __init__(self, seams: Seams, config: Mapping[str, Any]) -> None:
        """Create a sender. Raises OSError if the kubeconfig cannot be read."""
        self._seams = seams
        self._webhook = KubeconfigWebhook(seams, config["kubeconfig"])
        self._backoff_s = float(config.get("initial_backoff_s") or INITIAL_BACKOFF_S)
        self.dropped = 0

    async def send(self, events: list[dict[str, Any]], attempts: int = ATTEMPTS) -> bool:
        """Send events, and return whether they were accepted."""
        body = {
            "kind": "EventList",
            "apiVersion": policy.API_VERSION,
            "metadata": {},
            "items": events,
        }
        delay_s = self._backoff_s
        for attempt in range(attempts):
            try:
                await self._webhook.tell(body)
                return True
            except RemoteError as error:
                log.warning("failed to send %d events to the audit webhook: %s", len(events), error)
            if attempt < attempts - 1:
                await self._seams.clock.sleep(delay_s)
                delay_s *= FACTOR
        self.dropped += len(events)
        return False
