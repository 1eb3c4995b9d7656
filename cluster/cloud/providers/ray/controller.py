"""The base class of controllers that track the hosts of a Ray cluster."""

from __future__ import annotations

from abc import abstractmethod

from actors.errors import ActorError
from cluster import compose
from cluster.cloud.interface import CloudContext, CloudError
from cluster.cloud.providers.ray.instances import RayInstances
from cluster.controllers.framework import Controller, Result

ALL = "machines"
"""The only key."""


class MachinesController(Controller):
    """The base class of controllers that poll Ray's hosts every `look_s` seconds.

    For `config["growth"]`, see `compose.cloud`.
    """

    account = ""  # Uses the manager's own credentials.
    workers = 1
    look_s: float

    def __init__(self, context: CloudContext) -> None:
        super().__init__(context)
        assert isinstance(context.cloud.instances, RayInstances)
        self._instances = context.cloud.instances
        self._growth = compose.Growth.from_dict(context.config["growth"])

    async def background(self) -> None:
        self.queue.add(ALL)

    async def reconcile(self, _key: str) -> Result:
        try:
            await self.look()
        except ActorError as error:
            raise CloudError(str(error)) from error
        return Result(self.look_s)

    @abstractmethod
    async def look(self) -> None:
        """Reconcile once. Raises ActorError."""
