"""NamespaceExists and NamespaceAutoProvision, which handle writes to a missing namespace."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from cluster.apiserver.admission.chain import Review
from cluster.machinery import resources, status
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

FindNamespace = Callable[[str], Awaitable[Object | None]]
NAMESPACES = resources.find("namespaces")
Create = Callable[[Object], Awaitable[object]]


class Namespaces:
    """The NamespaceAutoProvision (`provide`) and NamespaceExists (`require`) plugins.

    The storage layer already prevents creating objects in a missing namespace. These plugins act
    earlier: `provide` creates the namespace, and `require` also rejects updates.
    """

    def __init__(self, find: FindNamespace, create: Create) -> None:
        self._find, self._create = find, create

    async def provide(self, review: Review) -> None:
        """Create the object's namespace if it is missing.

        A dry run does not create the namespace, so the request may fail later.
        """
        if review.operation != "create" or review.dry_run or await self._is_there(review):
            return
        try:
            metadata = {"name": review.namespace}
            await self._create({"kind": "Namespace", "apiVersion": "v1", "metadata": metadata})
        except ApiError as error:
            if error.reason != "AlreadyExists":
                raise

    async def require(self, review: Review) -> None:
        if not await self._is_there(review):
            raise status.not_found(NAMESPACES, review.namespace)

    async def _is_there(self, review: Review) -> bool:
        if not review.namespace or review.resource.group_resource == "namespaces":
            return True
        return await self._find(review.namespace) is not None
