"""Base class for replicated components in which only the elected leader is active."""

from __future__ import annotations

import asyncio
from abc import ABC, abstractmethod
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from typing import Any

from actors import prometheus
from actors.component import CANNOT_WRITE, Config, Health
from actors.seams import Seams
from actors.tasks import Tasks, end
from cluster.client.config import ClientConfig
from cluster.client.leader_election import LeaderElector
from cluster.client.pages import Pages, health_pages
from cluster.client.rest import Client
from cluster.client.reviews import Reviews
from cluster.http import component_metrics

ELECTION: Mapping[str, float] = {"lease_s": 15.0, "renew_s": 10.0, "retry_s": 2.0}
"""The defaults of client-go."""
LOAD_OBJECT_S = 0.0005
"""The approximate time to list and cache one object on a busy host."""


@dataclass(frozen=True, kw_only=True)
class ElectedSettings:
    name: str
    """Name of this replica."""
    client: Mapping[str, Any]
    """API connection: `servers`, and the files `ca`, `cert` and `key`."""
    election: Mapping[str, float] | None = None
    """Leader election timing: `lease_s` (15), `renew_s` (10), `retry_s` (2)."""
    pages: Mapping[str, Any] | None = None
    """Where to serve `/metrics` and `/healthz`: `address`, `tls`, `address_for_pods`."""


class Elected(ABC):
    """A component that uses leader election.

    Its config contains the common settings for the election and the component's own settings.
    """

    lease_name: str
    """The name of the Lease in kube-system, and the client's user agent."""

    address: str | None = None

    def __init__(self) -> None:
        self._client: Client | None = None
        self._lease_client: Client | None = None
        self._elector: LeaderElector | None = None
        self._task: asyncio.Task[None] | None = None
        self._pages: Pages | None = None

    @abstractmethod
    async def lead(self, client: Client) -> None:
        """Do the component's work. This is cancelled when the replica loses leadership.

        `client` refuses to write once another replica may be the leader (`cluster.client.term`).
        """

    @abstractmethod
    def facts(self) -> Mapping[str, Any]:
        """Return the component's own fields for its health report."""

    def cached_objects(self) -> int:
        """Return the number of objects that a new leader would have to list."""
        return 0

    def write_problem(self) -> str:
        """Return why the leader's work cannot write to the API, or ""."""
        return ""

    def metrics(self) -> Iterable[str]:
        """Return the component's metrics as lines of Prometheus text."""
        return ()

    async def start(self, seams: Seams, config: Config) -> None:
        self._seams, self._tasks = seams, Tasks(seams.clock)
        connection = ClientConfig.from_dict(config["client"])
        client = Client(connection, seams, self.lease_name)
        # With shared connections, a renewal would wait behind all the queued requests of `lead`.
        self._lease_client = Client(connection, seams, self.lease_name, metrics=client.metrics)
        identity = f"{config['name']}_{seams.randomness.randbytes(8).hex()}"
        election = {**ELECTION, **(config.get("election") or {})}
        elector = LeaderElector(self._lease_client, seams, self.lease_name, identity, **election)
        elector.takeover_s = lambda: self.cached_objects() * LOAD_OBJECT_S
        self._client, self._elector = client, elector
        if config.get("pages"):
            texts = {"/metrics": self._text, **health_pages()}
            self._pages = Pages(seams, self.lease_name, texts, config)
            self.address = await self._pages.start(config["pages"], Reviews(client, seams.clock))
        work = elector.run(lambda term: self.lead(client.during(term)))
        self._task = self._tasks.run(self.lease_name, work)

    @property
    def task(self) -> asyncio.Task[None]:
        """The task that runs the election and the leader's work.

        It finishes only if `stop` is called or an unexpected exception is raised.
        """
        assert self._task is not None, "not started"
        return self._task

    async def stop(self) -> None:
        """Stop the work, then release the lease so that another replica takes over immediately."""
        if self._task is not None:
            await end(self._task)
        if self._pages is not None:
            await self._pages.stop()
        for client in (self._client, self._lease_client):
            if client is not None:
                await client.close()

    def _text(self) -> str:
        leads = int(self._elector is not None and self._elector.leading)
        status = prometheus.sample(
            "leader_election_master_status", {"name": self.lease_name}, leads
        )
        own = [*component_metrics.lines(), *self._tasks.failures.lines()]
        own += self._client.metrics.lines() if self._client is not None else ()
        return prometheus.page([status, *own, *self.metrics()])

    async def health(self) -> Health:
        if self._task is None or self._elector is None:
            return Health(False, "not started")
        if self._task.done():
            cause = "cancelled" if self._task.cancelled() else repr(self._task.exception())
            return Health(False, f"ended: {cause}", failed=True)
        leads = self._elector.leading
        facts = {"leader": leads, **self.facts()}
        if problem := self._elector.outage.problem or self.write_problem():
            return Health(False, problem, facts | {"reason": CANNOT_WRITE})
        return Health(True, "leads" if leads else "stands by", facts)
