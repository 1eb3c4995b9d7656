"""API clients that let each controller act as its own service account in kube-system.

This matches upstream's --use-service-account-credentials. The manager's own identity is used only
for watches and token requests.
"""

from __future__ import annotations

import asyncio
import dataclasses
import logging
from collections.abc import Iterable
from functools import cached_property
from typing import Any

from actors.backoff import Backoff
from actors.seams import Seams
from cluster.client import Client, ClientError
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

NAMESPACE = "kube-system"
TOKEN_S = 3600
RENEW_S = 0.8 * TOKEN_S
RETRY_S = (0.1, 5.0)
REQUESTS_AT_ONCE = 128
"""The limit for all controllers together, high enough that one stuck controller blocks no other."""


class Accounts:
    """Provides one API client per service account. All clients share their connections.

    `run` renews the tokens. Close the object when it is no longer needed.
    """

    def __init__(self, client: Client, seams: Seams) -> None:
        self._client, self._seams = client, seams
        self._clients: dict[str, Client] = {}

    async def open(self, names: Iterable[str]) -> None:
        """Create clients for these accounts, retrying until their tokens are issued."""
        await asyncio.gather(*(self._open(name) for name in set(names)))

    def client(self, name: str) -> Client:
        """Return the client for a service account that was passed to `open`."""
        return self._clients[name]

    async def run(self) -> None:
        """Renew the tokens periodically until cancelled."""
        while True:
            await self._seams.clock.sleep(RENEW_S)
            await asyncio.gather(*(self._renew(name) for name in self._clients))

    async def close(self) -> None:
        await asyncio.gather(*(client.close() for client in self._clients.values()))
        self._clients.clear()

    @cached_property
    def _connections(self) -> Client:
        config = dataclasses.replace(self._client.config, cert="", key="", token="")
        term, metrics = self._client.term, self._client.metrics
        at_once = REQUESTS_AT_ONCE
        return Client(config, self._seams, term=term, requests_at_once=at_once, metrics=metrics)

    async def _open(self, name: str) -> None:
        token = await self._token(name)
        agent = f"{self._client.user_agent}/{name}"
        self._clients[name] = self._connections.with_token(token, agent)

    async def _renew(self, name: str) -> None:
        self._clients[name].token = await self._token(name)

    async def _token(self, name: str) -> str:
        backoff = Backoff(*RETRY_S)
        while True:
            try:
                return await self._request(name)
            except (ApiError, ClientError) as error:
                log.warning("failed to get a token for the account %s, will retry: %s", name, error)
            await self._seams.clock.sleep(backoff.next_s())

    async def _request(self, name: str) -> str:
        request: dict[str, object] = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "spec": {"expirationSeconds": TOKEN_S},
        }
        try:
            answer = await self._create_token(name, request)
        except ApiError as error:
            if error.code != 404:
                raise
            await self._create_account(name)
            answer = await self._create_token(name, request)
        return str(answer["status"]["token"])

    async def _create_token(self, name: str, request: dict[str, object]) -> dict[str, Any]:
        return await self._client.create(
            "serviceaccounts", request, NAMESPACE, subresource="token", name=name
        )

    async def _create_account(self, name: str) -> None:
        metadata = {"name": name, "namespace": NAMESPACE}
        account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}
        try:
            await self._client.create("serviceaccounts", account)
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise
