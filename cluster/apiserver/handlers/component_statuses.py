"""The deprecated ComponentStatus API, for `kubectl get componentstatuses`.

Statuses are computed for each request. The store's members are queried in their configured order.
The health of a leader-elected component is derived from its Lease.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence

from actors.seams.clock import TOLERATED_SKEW_S, Clock
from cluster.apiserver.authn.user import User
from cluster.apiserver.negotiation import wanted
from cluster.apiserver.response_encoder import ResponseEncoder
from cluster.apiserver.routing import Target
from cluster.http.messages import Request, Response
from cluster.machinery import meta, resources, status
from cluster.machinery.codec import json_codec
from cluster.machinery.meta import Object
from cluster.storage.entry import Entry
from cluster.storage.listing import Page
from raftstore.errors import StoreError
from raftstore.types import MemberStatus

RESOURCE = resources.find("v1/componentstatuses")
ELECTED = {"controller-manager": "kube-controller-manager", "scheduler": "kube-scheduler"}
STORE = "etcd"
WARNING = "v1 ComponentStatus is deprecated in v1.19+"
RENEWAL_S = 2.5
"""A leader renews its Lease within this time."""


class ComponentStatuses:
    """Serves the ComponentStatus API.

    The `members` callback returns the store's members, and the `lease` callback returns a Lease in
    kube-system by name.
    """

    resources = (RESOURCE,)

    def __init__(
        self,
        members: Callable[[], Awaitable[Sequence[MemberStatus]]],
        lease: Callable[[str], Object | None],
        clock: Clock,
    ) -> None:
        self._members, self._lease, self._clock = members, lease, clock

    def has(self, target: Target) -> bool:
        return target.resource_key == "v1/componentstatuses"

    async def answer(self, request: Request, target: Target, user: User) -> Response:
        """Respond with a single ComponentStatus or with the list of all of them."""
        if target.subresource or target.namespace:
            raise status.path_not_found()
        request.warnings.append(WARNING)
        found = await self._found()
        accepted = wanted(request.headers.get("accept", ""))
        include = request.parameter("includeObject")
        encoder = ResponseEncoder(RESOURCE, accepted, include, self._clock.wall())
        if target.verb == "list":
            encoded = ((name, json_codec.encode(obj)) for name, obj in found.items())
            return await encoder.many(
                Page(0, [Entry(name, 0, data, {}, {}) for name, data in encoded])
            )
        if target.verb != "get":
            text = "the server does not allow this method on the requested resource"
            raise status.failure(405, "MethodNotAllowed", text, {"kind": target.plural})
        if target.name not in found:
            raise status.not_found(RESOURCE, target.name)
        return await encoder.one(json_codec.encode(found[target.name]))

    async def _found(self) -> dict[str, Object]:
        problems = {name: await self._problem(lease) for name, lease in ELECTED.items()}
        for number, problem in enumerate(await self._store_problems()):
            problems[f"{STORE}-{number}"] = problem
        return {name: _component(name, problem) for name, problem in sorted(problems.items())}

    async def _store_problems(self) -> list[str]:
        """Return an error message for each store member, or "" for a healthy member.

        If the store is unreachable, the result has a single entry.
        """
        try:
            return [_problem_of(member) for member in await self._members()]
        except (StoreError, TimeoutError) as error:
            return [str(error) or type(error).__name__]

    async def _problem(self, name: str) -> str:
        spec = (self._lease(name) or {}).get("spec") or {}
        if not spec.get("holderIdentity") or not spec.get("renewTime"):
            return f"no {name} leads"
        silent_s = self._clock.wall() - meta.parse_time(spec["renewTime"])
        late = silent_s > spec.get("leaseDurationSeconds", 0)
        if late and silent_s < TOLERATED_SKEW_S:  # The leader's clock may be behind.
            await self._clock.sleep(RENEWAL_S)
            late = (self._lease(name) or {}).get("spec", spec) == spec
        return f"the leader of {name} was last heard of {silent_s:.0f} s ago" if late else ""


def _problem_of(member: MemberStatus) -> str:
    if member.healthy:
        return ""
    if not member.name:
        return f"the member at {member.address} does not respond"
    return f"member {member.name} is not healthy"


def _component(name: str, problem: str) -> Object:
    condition = {"type": "Healthy", "status": "False" if problem else "True"}
    told = {"message": problem, "error": problem} if problem else {"message": "ok"}
    return {
        "apiVersion": "v1",
        "kind": RESOURCE.kind,
        "metadata": {"name": name},
        "conditions": [condition | told],
    }
