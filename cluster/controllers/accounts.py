"""API clients that let each controller act as its own service account in kube-system.

This matches upstream's --use-service-account-credentials. The manager's own identity is used only
for watches and token requests.
"""

from __future__ import annotations

import asyncio
import contextlib
import dataclasses
import logging
import math
from collections.abc import Iterable
from functools import cached_property, partial
from typing import Any

from actors.backoff import Backoff
from actors.seams import Seams
from actors.tasks import Tasks
from cluster.client import Client, ClientError
from cluster.client.outage import Outage
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)

NAMESPACE = "kube-system"
TOKEN_S = 3600
RENEW_S = 0.8 * TOKEN_S
RETRY_S = (0.1, 5.0)
REPLACE_S = 2.0
"""The minimum time between two replacements of an account's rejected token."""
REQUESTS_AT_ONCE = 128
"""The limit for all controllers together, high enough that one stuck controller blocks no other."""


@dataclasses.dataclass
class _TokenState:
    outage: Outage
    replacing: asyncio.Lock = dataclasses.field(default_factory=asyncio.Lock)
    replaced_s: float = -math.inf
    verification: asyncio.Task[None] | None = None


class Accounts:
    """Provides one API client per service account. All clients share their connections.

    `run` renews the tokens before they expire. A token that is rejected all the same, as after a
    suspend or the deletion of its account, is replaced at once.

    Close the object when it is no longer needed.
    """

    def __init__(self, client: Client, seams: Seams) -> None:
        self._client, self._seams = client, seams
        self._clients: dict[str, Client] = {}
        self._states: dict[str, _TokenState] = {}
        self._tasks = Tasks(seams.clock)

    async def open(self, names: Iterable[str]) -> None:
        """Create clients for these accounts, retrying until their tokens are issued."""
        await asyncio.gather(*(self._open(name) for name in set(names)))

    def client(self, name: str) -> Client:
        """Return the client for a service account that was passed to `open`."""
        return self._clients[name]

    def problem(self) -> str:
        """Return why an account has had no working token for some time, or ""."""
        problems = (state.outage.problem for state in self._states.values())
        return min(filter(None, problems), default="")

    async def run(self) -> None:
        """Renew the tokens periodically until cancelled."""
        while True:
            await self._seams.clock.sleep(RENEW_S)
            await asyncio.gather(*(self._renew(name) for name in self._clients))

    async def close(self) -> None:
        await self._tasks.stop()
        await asyncio.gather(*(client.close() for client in self._clients.values()))
        self._clients.clear()

    @cached_property
    def _connections(self) -> Client:
        config = dataclasses.replace(self._client.config, cert="", key="", token="")
        term, metrics = self._client.term, self._client.metrics
        at_once = REQUESTS_AT_ONCE
        return Client(config, self._seams, term=term, requests_at_once=at_once, metrics=metrics)

    async def _open(self, name: str) -> None:
        self._states[name] = _TokenState(Outage(self._seams.clock))
        token = await self._token(name)
        agent = f"{self._client.user_agent}/{name}"
        self._clients[name] = self._connections.with_token(token, agent)
        self._clients[name].replace_token = partial(self._replace, name)

    async def _replace(self, name: str, rejected: str) -> str:
        """Return the token to use after a rejection. Concurrent requests share one replacement."""
        client = self._clients.get(name)
        if client is None:  # The accounts were closed during the request.
            return rejected
        state = self._states[name]
        if state.verification is None or state.verification.done():
            state.verification = self._tasks.run("token check", self._verify(name), name)
        async with state.replacing:
            if client.token == rejected and self._seams.clock.now() - state.replaced_s >= REPLACE_S:
                try:
                    client.token = await self._request(name)
                    log.info("replaced the rejected token of the account %s", name)
                except (ApiError, ClientError) as error:
                    log.warning("failed to replace the token of the account %s: %s", name, error)
                state.replaced_s = self._seams.clock.now()
        return client.token

    async def _verify(self, name: str) -> None:
        """Send requests as an account until the API server accepts its token.

        A controller's own requests prove nothing, because any user's webhook can return a 401.
        """
        outage = self._states[name].outage
        while True:
            await self._seams.clock.sleep(REPLACE_S)
            with contextlib.suppress(ClientError):  # The leader election reports this failure.
                response = await self._clients[name].raw("GET", "/api")
                if response.status != 401:
                    outage.record_success()
                    return
                outage.record_failure(f"the API server rejects the token of the account {name}")

    async def _renew(self, name: str) -> None:
        self._clients[name].token = await self._token(name)

    async def _token(self, name: str) -> str:
        backoff = Backoff(*RETRY_S)
        outage = self._states[name].outage
        while True:
            try:
                token = await self._request(name)
                outage.record_success()
                return token
            except (ApiError, ClientError) as error:
                log.warning("failed to get a token for the account %s, will retry: %s", name, error)
                outage.record_failure(f"failed to get a token for the account {name}: {error}")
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
