"""The cloud controller manager. The elected leader among its replicas calls the cloud."""

from __future__ import annotations

import dataclasses
from collections.abc import Sequence
from functools import partial

from actors.component import Config, Health
from actors.seams import Seams
from actors.settings import read
from cluster.cloud import providers
from cluster.cloud.controllers.node import CloudNodeController
from cluster.cloud.controllers.node_lifecycle import CloudNodeLifecycleController
from cluster.cloud.controllers.route import RouteController
from cluster.cloud.controllers.service import ServiceLbController
from cluster.cloud.interface import CloudContext, Provider
from cluster.cloud.settings import CloudControllerManagerSettings
from cluster.controllers.framework import Context, Controller
from cluster.controllers.program import Manager


class CloudControllerManager(Manager):
    """Runs the cloud controllers. Its config is `CloudControllerManagerSettings`."""

    def __init__(self) -> None:
        super().__init__("cloud-controller-manager", ())

    async def start(self, seams: Seams, config: Config) -> None:
        await super().start(seams, vars(read(CloudControllerManagerSettings, config)))

    async def work(self, context: Context, kinds: Sequence[type[Controller]]) -> None:
        """Run the provider, and restart it after failures without affecting other components."""
        await self._tasks.keep("cloud provider", partial(self._serve, context, kinds))

    async def _serve(self, context: Context, kinds: Sequence[type[Controller]]) -> None:
        cloud = providers.find(context.config["cloud_provider"])(context)
        await super().work(CloudContext(**vars(context), cloud=cloud), [*kinds, *wanted(cloud)])

    async def health(self) -> Health:
        """Report health under the key `cloud`, because the controller manager shares this actor."""
        health = await super().health()
        detail = "" if health.ready else health.detail
        return dataclasses.replace(health, detail=detail, facts={"cloud": health.facts})


def wanted(cloud: Provider) -> list[type[Controller]]:
    """Return the controllers for the features that this provider supports."""
    found: list[type[Controller]] = [*cloud.controllers, CloudNodeController]
    if cloud.instances is not None:
        found.append(CloudNodeLifecycleController)
    if cloud.load_balancers is not None:
        found.append(ServiceLbController)
    if cloud.routes is not None:
        found.append(RouteController)
    return found
