"""Writes that are counted and timed while a benchmark or test injects faults."""

from __future__ import annotations

import asyncio
import secrets
import time
from dataclasses import dataclass
from typing import Any

from actors.seams import Seams
from cluster.client.config import ClientConfig
from cluster.client.errors import ClientError
from cluster.client.rest import Client
from cluster.machinery.status import ApiError

PERIOD_S = 0.05
ATTEMPT_TIMEOUT_S = 5.0


@dataclass
class Outages:
    """The gaps between successful writes, in seconds of the monotonic clock."""

    last_success: float = 0.0
    longest_gap_s: float = 0.0

    def succeeded(self) -> None:
        now = time.monotonic()
        if self.last_success:
            self.longest_gap_s = max(self.longest_gap_s, now - self.last_success)
        self.last_success = now


class Writer:
    """Creates numbered ConfigMaps in sequence and records which were acknowledged.

    A write with an unknown outcome is retried under the same name, and AlreadyExists then means
    that it succeeded. Two writers must therefore never use the same names.
    """

    def __init__(self, config: ClientConfig, seams: Seams, namespace: str) -> None:
        self._client = Client(config, seams, user_agent="raykube-faults")
        self._namespace = namespace
        self.outages = Outages()
        self.acknowledged: list[str] = []
        self._prefix = f"write-{secrets.token_hex(4)}"

    async def run(self, period_s: float = PERIOD_S) -> None:
        number = 0
        while True:
            name = f"{self._prefix}-{number:06d}"
            if await self._attempt(name) is None:
                self.outages.succeeded()
                self.acknowledged.append(name)
                number += 1
            await asyncio.sleep(period_s)

    async def _attempt(self, name: str) -> str | None:
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
        try:
            async with asyncio.timeout(ATTEMPT_TIMEOUT_S):
                await self._client.create("configmaps", body, self._namespace)
        except ApiError as error:
            return None if error.reason == "AlreadyExists" else str(error)
        except (ClientError, TimeoutError, OSError) as error:
            return repr(error)
        return None

    async def missing(self) -> list[str]:
        """Return the acknowledged writes that the cluster no longer has."""
        before = [*self.acknowledged]  # A list may miss writes that are concurrent with it.
        answer: dict[str, Any] = await self._client.list("configmaps", self._namespace)
        present = {item["metadata"]["name"] for item in answer["items"]}
        return [name for name in before if name not in present]

    async def close(self) -> None:
        await self._client.close()
