"""DynamicResources: selects nodes whose devices satisfy the pod's ResourceClaims."""

from __future__ import annotations

import functools
from collections.abc import Hashable, Iterable, Mapping, Sequence
from typing import Any

import numpy as np

from cluster.machinery import claim_devices, meta
from cluster.machinery.cel import CelError
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from cluster.scheduler.columns import Columns, Mask, View
from cluster.scheduler.columns.catalog import Catalog
from cluster.scheduler.devices import extended_resources
from cluster.scheduler.devices.allocation import ChosenDevice, Search, TooHard
from cluster.scheduler.devices.inventory import Inventory
from cluster.scheduler.devices.ledger import Ledger
from cluster.scheduler.devices.pools import by_node
from cluster.scheduler.framework import FilterPlugin, PreFilterPlugin, Refused, Rejection
from cluster.scheduler.framework.decision import Diagnosis
from cluster.scheduler.framework.effects import Handle, PreBindPlugin, ReservePlugin, Unbindable
from cluster.scheduler.framework.events import events
from cluster.scheduler.framework.plugin import (
    CycleState,
    Nomination,
    PostFilterPlugin,
    PreEnqueuePlugin,
    ScorePlugin,
    Scores,
    normalized,
)
from cluster.scheduler.model.pod_info import PodInfo
from cluster.scheduler.plugins import claim_writes
from cluster.scheduler.plugins.device_claims import (
    CLAIMS,
    CLASSES,
    allocated,
    allocation,
    claims_of,
    may_use,
    missing,
    not_generated,
    reserved,
    taken,
)
from cluster.scheduler.plugins.node_selector import any_term

NOT_HERE = "resourceclaim not available on the node"
ALTERNATIVES_MAX = 8
"""The API's limit of alternatives per request."""
CANNOT = "cannot allocate all claims"
Classes = tuple[tuple[str, str], ...]
"""(extended resource, DeviceClass)"""


class DynamicResources(
    PreEnqueuePlugin,
    PreFilterPlugin,
    FilterPlugin,
    PostFilterPlugin,
    ScorePlugin,
    ReservePlugin,
    PreBindPlugin,
):
    """Allocates devices for a pod's ResourceClaims. The plugin's argument is bindingTimeout.

    The device search is limited by a number of steps instead of by filterTimeout, so that its
    result does not depend on the speed of the host.
    """

    name = "DynamicResources"
    events = events(
        nodes="add update",
        resourceclaims__resource__k8s__io="add update delete",
        resourceslices__resource__k8s__io="add update",
        deviceclasses__resource__k8s__io="add update",
    )

    def __init__(self, binding_timeout_s: float = claim_writes.BINDING_TIMEOUT_S) -> None:
        self._binding_timeout_s = binding_timeout_s
        self._inventory = Inventory()
        self._mappings: dict[str, list[Object]] = {}
        """By UID of a pod that is being bound: the mapping of its containers to devices."""

    def pre_enqueue(self, pod: PodInfo) -> str | None:
        """Hold the pod until a controller has listed its generated claims in the pod's status.

        An earlier attempt would report the pod as unschedulable, and conflict with that write.
        """
        if not pod.spec.get("resourceClaims"):
            return None
        return not_generated(pod) or None

    def pre_filter(self, columns: Columns, pod: PodInfo) -> Refused | None:
        if not pod.spec.get("resourceClaims"):
            return None
        if reason := missing(pod, columns.catalog):
            return Refused(reason)
        for claim in claims_of(pod, columns.catalog):
            if allocation(claim) and not may_use(pod, claim):
                return Refused("resourceclaim in use")
            for request, name in () if allocation(claim) else _classes(claim):
                if columns.catalog.get(CLASSES, name) is None:
                    return Refused(f"request {request}: device class {name} does not exist")
        return None

    def filters(self, pod: PodInfo, columns: Columns) -> bool:
        named = bool(pod.spec.get("resourceClaims"))
        return named or bool(extended_resources.of_classes(pod, columns.catalog))

    def filter(self, view: View, pod: PodInfo) -> Iterable[Rejection]:
        claims = claims_of(pod, view.columns.catalog)
        lacking, elsewhere = view.none(), view.none()
        waiting = [claim for claim in claims if not allocation(claim)]
        if waiting or extended_resources.of_classes(pod, view.columns.catalog):
            rejection = self._without_devices(view, pod, waiting)
            lacking = rejection.nodes
            yield rejection
        for claim in claims:
            elsewhere |= _unavailable(view, claim)
        yield Rejection(elsewhere & ~lacking, NOT_HERE, resolvable=False)

    def post_filter(self, cycle: CycleState, pod: PodInfo, diagnosis: Diagnosis) -> Nomination:
        """Free an allocation that ties the pod to unsuitable nodes, unless another pod uses it."""
        if NOT_HERE in diagnosis.reasons:
            for claim in claims_of(pod, cycle.columns.catalog):
                users = (claim.get("status") or {}).get("reservedFor") or ()
                is_unused = all(user.get("uid") == pod.uid for user in users)
                if is_unused and _unavailable(View(cycle.columns), claim).any():
                    return Nomination(stale_claims=(claim,))
        return Nomination()

    def _without_devices(self, view: View, pod: PodInfo, waiting: Sequence[Object]) -> Rejection:
        """Reject nodes without suitable devices.

        A CEL error on any node rejects all nodes, because scheduling the pod would hide the
        mistake.
        """
        try:
            fine = [picked is not None for picked in self._search(view, pod, waiting)]
        except CelError as error:
            return Rejection(view.all(), f"CEL runtime error: {error}", resolvable=False)
        return Rejection(~np.array(fine, np.bool_), CANNOT, resolvable=False)

    def _search(
        self, view: View, pod: PodInfo, claims: Sequence[Object]
    ) -> list[list[ChosenDevice] | None]:
        """Return the devices that each node would allocate to these claims. Raises CelError.

        Nodes that have access to the same devices share one search.
        """
        catalog = view.columns.catalog
        published = self._inventory.published(catalog)
        ledger = Ledger(taken(catalog, pod), published)
        kept: dict[Hashable, list[ChosenDevice] | None] = {}
        found = []
        for usable, more in zip(by_node(view, published), _lacking(view, pod), strict=True):
            key = more, tuple(map(id, usable))
            if key not in kept:
                wanted = [*claims, *_made_for(pod, more)[0]]
                search = Search(
                    wanted, usable, ledger, functools.partial(self._inventory.selects, catalog)
                )
                try:
                    kept[key] = search.run()
                except TooHard:
                    kept[key] = None
            found.append(kept[key])
        return found

    def scores(self, pod: PodInfo, columns: Columns) -> bool:
        claims = claims_of(pod, columns.catalog)
        return any(map(_has_choice, claims)) and not all(map(allocation, claims))

    def score(self, view: View, pod: PodInfo, feasible: Mask) -> Scores:
        """Score nodes higher if they satisfy earlier entries of the claims' `firstAvailable`
        lists.
        """
        found = np.zeros(len(view), np.int64)
        claims, rows = _waiting(pod, view.columns.catalog), np.flatnonzero(feasible)
        picked = self._search(
            View(view.columns, np.arange(len(view.columns))[view.rows][rows]), pod, claims
        )
        found[rows] = [
            preference(claims, {(d.claim, d.request) for d in each or ()}) for each in picked
        ]
        for claim in claims_of(pod, view.columns.catalog):
            found += preference([claim], {(0, r["request"]) for r in claim_devices.results(claim)})
        return found

    def normalize(self, raw: Scores, feasible: Mask) -> Scores:
        return normalized(raw, feasible)

    def reserve(self, columns: Columns, pod: PodInfo, node: str) -> None:
        """Record the claims' allocations in memory, so that later pods see the devices as taken."""
        if not self.filters(pod, columns):
            return
        catalog = columns.catalog
        claims = claims_of(pod, catalog)
        view = View(columns, np.array([columns.rows[node]], np.intp))
        made, self._mappings[pod.uid] = _made_for(pod, next(iter(_lacking(view, pod))))
        waiting = [claim for claim in claims if not allocation(claim)]
        picked = self._search(view, pod, waiting) if waiting or made else [[]]
        if picked[0] is None:
            raise Unbindable(f"devices for {pod.key} are not available on {node} any more")
        for number, claim in enumerate([*waiting, *made]):
            given = allocated(claim, number, picked[0], node, lambda n: catalog.get(CLASSES, n))
            # The finalizer is written first, and the devices must stay taken until the allocation
            # follows.
            stands = functools.partial(claim_writes.is_waiting, claim)
            catalog.assume(CLAIMS, reserved(given, pod), stands=stands)
        for claim in claims:
            if allocation(claim):
                columns.catalog.assume(CLAIMS, reserved(claim, pod))

    def unreserve(self, columns: Columns, pod: PodInfo, node: str) -> None:
        self._mappings.pop(pod.uid, None)
        for claim in self._assumed(columns, pod):
            columns.catalog.restore(CLAIMS, meta.key(claim))

    def _assumed(self, columns: Columns, pod: PodInfo) -> list[Object]:
        """Return the pod's ResourceClaims that were changed in the cache but not yet in the API."""
        catalog = columns.catalog
        named = {meta.key(claim) for claim in claims_of(pod, catalog)}
        return [
            claim
            for claim in catalog.assumed(CLAIMS)
            if meta.key(claim) in named or extended_resources.is_claim_of(pod, claim)
        ]

    def waits(self, columns: Columns, pod: PodInfo) -> bool:
        return self.filters(pod, columns)

    async def pre_bind(self, handle: Handle, pod: PodInfo, node: str) -> None:
        mappings = self._mappings.pop(pod.uid, [])
        catalog = handle.columns.catalog
        assumed = [c for c in catalog.assumed(CLAIMS) if extended_resources.is_claim_of(pod, c)]
        try:
            for claim in claims_of(pod, catalog):
                await claim_writes.reserve(handle, pod, meta.key(claim))
                await claim_writes.until_ready(handle, meta.key(claim), self._binding_timeout_s)
            for claim in assumed:
                await claim_writes.create_for_extended_resources(handle, pod, claim, mappings)
        except ApiError as error:
            raise Unbindable(f"reserving claims of {pod.key}: {error}") from error


def _unavailable(view: View, claim: Object) -> Mask:
    """Return the nodes that cannot use the devices that are allocated to a claim."""
    selector = (allocation(claim) or {}).get("nodeSelector")
    return ~any_term(view, selector.get("nodeSelectorTerms") or ()) if selector else view.none()


def _waiting(pod: PodInfo, catalog: Catalog) -> list[Object]:
    """Return the pod's unallocated claims."""
    return [claim for claim in claims_of(pod, catalog) if not allocation(claim)]


def _has_choice(claim: Object) -> bool:
    return any("firstAvailable" in request for request in _requests(claim))


def _requests(claim: Mapping[str, Any]) -> Sequence[Object]:
    return (claim["spec"].get("devices") or {}).get("requests") or ()


def preference(claims: Sequence[Object], taken: set[tuple[int, str]]) -> int:
    """Score an allocation, giving more points for earlier entries of `firstAvailable`.

    `taken` holds the claim's index and the request's name for each allocated device.
    """
    return sum(
        ALTERNATIVES_MAX - place
        for number, claim in enumerate(claims)
        for request in _requests(claim)
        for place, each in enumerate(request.get("firstAvailable") or ())
        if (number, f"{request['name']}/{each['name']}") in taken
    )


def _lacking(view: View, pod: PodInfo) -> Iterable[Classes]:
    """For each node, yield the pod's extended resources that must be allocated through DRA.

    These are the resources that the node does not advertise, each paired with its DeviceClass.
    """
    classes = extended_resources.of_classes(pod, view.columns.catalog)
    has = {name: view.allocatable(name) > 0 for name in classes}
    for number in range(len(view)):
        yield tuple(item for item in classes.items() if not has[item[0]][number])


def _made_for(pod: PodInfo, classes: Classes) -> tuple[list[Object], list[Object]]:
    """Build the ResourceClaim for a pod's DRA-backed extended resources.

    Returns a list with at most one claim, and the mappings from containers to the claim's requests.
    """
    requests, mappings = extended_resources.requests_and_mappings(pod.spec, dict(classes))
    return [extended_resources.claim(pod, requests)] if requests else [], mappings


def _classes(claim: Mapping[str, Any]) -> Iterable[tuple[str, str]]:
    """Yield the name and DeviceClass of each request and alternative."""
    for request in _requests(claim):
        if request.get("exactly"):
            yield request["name"], request["exactly"]["deviceClassName"]
        for each in request.get("firstAvailable") or ():
            yield f"{request['name']}/{each['name']}", each["deviceClassName"]
