"""The scheduler component. The elected leader among its replicas schedules pods."""

from __future__ import annotations

import logging
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from actors.component import Config
from actors.seams import Seams
from actors.settings import read
from cluster.client import Client, Elected
from cluster.client.elected import ElectedSettings
from cluster.scheduler.plugins import schema
from cluster.scheduler.plugins.profiles import Settings, settings_of
from cluster.scheduler.plugins.registry import Registry
from cluster.scheduler.term import Term

log = logging.getLogger(__name__)


@dataclass(frozen=True, kw_only=True)
class SchedulerSettings(ElectedSettings):
    configuration: Mapping[str, Any] | None = None
    """A KubeSchedulerConfiguration of `kubescheduler.config.k8s.io/v1`, as an object."""
    plugins: Sequence[str] = ()
    """Additional plugins, as `module:Class`."""


class Scheduler(Elected):
    """The scheduler component.

    To run a second, independent scheduler, give it a different `leaderElection.resourceName`.
    """

    lease_name = "kube-scheduler"

    def __init__(self) -> None:
        super().__init__()
        self._settings: Settings | None = None
        self._term: Term | None = None

    async def start(self, seams: Seams, config: Config) -> None:
        """Start the scheduler. Raises ValueError for an invalid configuration."""
        settings = read(SchedulerSettings, config)
        registry, given = Registry(), settings.configuration
        registry.load(settings.plugins)
        self._settings = settings_of(given, registry)
        for warning in schema.ignored_fields(given or {}, registry):
            log.warning("scheduler configuration: %s", warning)
        election = (given or {}).get("leaderElection") or {}
        self.lease_name = election.get("resourceName") or self.lease_name
        await super().start(seams, config)

    def facts(self) -> Mapping[str, Any]:
        return self._term.facts() if self._term is not None else {}

    def cached_objects(self) -> int:
        return self._term.cached_objects() if self._term is not None else 0

    def metrics(self) -> Iterable[str]:
        return self._term.metrics() if self._term is not None else ()

    async def lead(self, client: Client) -> None:
        assert self._settings is not None
        self._term = Term(client, self._seams, self._settings)
        try:
            await self._term.run()
        finally:
            self._term = None
