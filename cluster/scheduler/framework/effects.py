"""The extension points of the binding cycle. They run after the decision and may do I/O."""

from __future__ import annotations

from abc import ABC, abstractmethod
from dataclasses import dataclass
from typing import TYPE_CHECKING

from actors.seams import Seams
from cluster.client import Client
from cluster.scheduler.columns import Columns
from cluster.scheduler.framework.plugin import Plugin
from cluster.scheduler.model.pod_info import PodInfo

if TYPE_CHECKING:
    from cluster.scheduler.binder import Binder


@dataclass(frozen=True)
class Handle:
    """Gives binding plugins access to the cluster state, the API client and the binder."""

    columns: Columns
    client: Client
    seams: Seams
    binder: Binder


class Unbindable(Exception):
    """The pod cannot be bound now. The reason is reported in its condition before a retry."""


class ReservePlugin(Plugin, ABC):
    @abstractmethod
    def reserve(self, columns: Columns, pod: PodInfo, node: str) -> None:
        """Reserve the pod's resources in memory, so that later scheduling decisions see them.

        Raises Unbindable.
        """

    @abstractmethod
    def unreserve(self, columns: Columns, pod: PodInfo, node: str) -> None:
        """Undo `reserve`. This is also called if `reserve` never ran."""


class PermitPlugin(Plugin, ABC):
    @abstractmethod
    async def permit(self, handle: Handle, pod: PodInfo, node: str) -> None:
        """Wait, without a time limit, until the pod may be bound. Raises Unbindable."""


class PreBindPlugin(Plugin, ABC):
    def waits(self, columns: Columns, pod: PodInfo) -> bool:
        """Whether `pre_bind` may take a long time for this pod.

        If so, the scheduler publishes the chosen node in the pod's nominatedNodeName.
        """
        return False

    @abstractmethod
    async def pre_bind(self, handle: Handle, pod: PodInfo, node: str) -> None:
        """Write the objects that must exist before the pod is bound. Raises Unbindable."""


class BindPlugin(Plugin, ABC):
    @abstractmethod
    async def bind(self, handle: Handle, pod: PodInfo, node: str) -> bool | None:
        """Bind the pod, and return whether that succeeded.

        Return None to let the next plugin bind the pod.
        """


class PostBindPlugin(Plugin, ABC):
    @abstractmethod
    def post_bind(self, handle: Handle, pod: PodInfo, node: str) -> None: ...
