"""The disruption controller. It computes how many evictions a PodDisruptionBudget allows.

The API server's eviction subresource decrements `disruptionsAllowed` and adds the pod to
`disruptedPods`. This controller removes deleted pods from that list and recomputes the status.
"""

from __future__ import annotations

import copy
from collections.abc import Callable, Iterable, Mapping, Sequence

from cluster.controllers import pods
from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.scales import Scales
from cluster.machinery import intstr, meta, selectors
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

BUDGETS = "poddisruptionbudgets.policy"
OWNERS = {
    ("apps", "ReplicaSet"): "replicasets.apps",
    ("apps", "Deployment"): "deployments.apps",
    ("apps", "StatefulSet"): "statefulsets.apps",
    ("", "ReplicationController"): "replicationcontrollers",
}
Find = Callable[[Object, str], Object | None]
DELETION_TIMEOUT_S = 120.0
"""If an evicted pod is not deleted within this time, it counts as healthy again and its
DisruptionTarget condition is reset.
"""
RETRY_S = 30.0
"""No watch reports that a custom owner's scale can be read again."""
OF_POD = "pod:"
"""The key prefix of pods with a DisruptionTarget condition."""


class DisruptionController(Controller):
    name = "disruption"
    account = "disruption-controller"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._budgets = self.informers.of(BUDGETS)
        self._scales = Scales(self.client)
        self._pods = self.informers.indexed("pods", "namespace", lambda pod: [meta.namespace(pod)])

    def watches(self) -> Sequence[Watch]:
        owners = [Watch(each, self._keys_in_namespace) for each in OWNERS.values()]
        return [Watch(BUDGETS), Watch("pods", self._keys_of_pod), *owners]

    def _keys_of_pod(self, pod: Object) -> Iterable[str]:
        labels = pod["metadata"].get("labels")
        found = [b for b in self._budgets.list() if meta.namespace(b) == meta.namespace(pod)]
        mine = [meta.key(b) for b in found if _selector(b).matches(labels)]
        going = stale_in_s(pod, self.clock.wall()) is not None
        return [*mine, OF_POD + meta.key(pod)] if going else mine

    def _keys_in_namespace(self, owner: Object) -> Iterable[str]:
        """Yield all budgets in an owner's namespace, as its replica count may affect any of
        them.
        """
        found = self._budgets.list()
        return [meta.key(b) for b in found if meta.namespace(b) == meta.namespace(owner)]

    async def reconcile(self, key: str) -> Result | None:
        if key.startswith(OF_POD):
            return await self._stays(self._pods.get(key.removeprefix(OF_POD)))
        budget = self._budgets.get(key)
        if budget is None:
            return None
        selector = _selector(budget)
        found = self._pods.by_index("namespace", meta.namespace(budget))
        mine = [pod for pod in found if selector.matches(pod["metadata"].get("labels"))]
        if not mine:
            self.events.event(budget, "Normal", "NoPods", "No matching pods found")
        elif counts_replicas(budget) and any(meta.controller_of(pod) is None for pod in mine):
            self.events.event(budget, "Warning", "UnmanagedPods", _unmanaged(selector))
        now_s = self.clock.wall()
        try:
            find = self._finder(await self._custom(mine) if counts_replicas(budget) else {})
            status, again_s = status_of(budget, mine, find, now_s)
        except (LookupError, ApiError) as error:
            message = f"Failed to calculate the number of expected pods: {error}"
            self.events.event(budget, "Warning", "CalculateExpectedPodCountFailed", message)
            status, again_s = failed_status(budget, str(error), now_s), RETRY_S
        if status != (budget.get("status") or {}):
            new = {**budget, "status": status}
            await self.client.update(BUDGETS, new, subresource="status")
        return None if again_s is None else Result(again_s)

    async def _stays(self, pod: Object | None) -> Result | None:
        """Reset a stale DisruptionTarget condition on a pod that was not deleted."""
        now_s = self.clock.wall()
        left_s = None if pod is None else stale_in_s(pod, now_s)
        if pod is None or left_s is None:
            return None
        if left_s > 0:
            return Result(left_s)
        new = copy.deepcopy(pod)
        new["status"]["conditions"] = [
            c for c in new["status"]["conditions"] if c["type"] != "DisruptionTarget"
        ]
        condition = {"type": "DisruptionTarget", "status": "False", **meta.observed_generation(pod)}
        meta.set_condition(new, condition, now_s)
        await self.client.update("pods", new, subresource="status")
        return None

    async def _custom(self, mine: Sequence[Object]) -> dict[str, Object | None]:
        """Fetch the scale subresource of each pod owner whose kind is not cached, keyed by owner
        UID.

        Raises ApiError for a kind without a scale subresource.
        """
        found: dict[str, Object | None] = {}
        for pod in mine:
            reference = meta.controller_of(pod)
            if reference is None or _resource_of(reference) or reference["uid"] in found:
                continue
            try:
                _, scale = await self._scales.get(reference, meta.namespace(pod))
            except ApiError as error:
                if not _names(error, reference):
                    raise
                scale = {}  # The controller was deleted.
            same = (scale.get("metadata") or {}).get("uid") == reference["uid"]
            found[reference["uid"]] = scale if same else None
        return found

    def _finder(self, custom: Mapping[str, Object | None]) -> Find:
        def find(reference: Object, namespace: str) -> Object | None:
            resource = _resource_of(reference)
            if resource is None:
                return custom[reference["uid"]]
            found = self.informers.of(resource).get(f"{namespace}/{reference['name']}")
            return found if found and found["metadata"]["uid"] == reference["uid"] else None

        return find


def _resource_of(reference: Object) -> str | None:
    """Return the resource for an owner's kind if this controller has an informer for it, or
    None.
    """
    group, _ = meta.group_version(reference["apiVersion"])
    return OWNERS.get((group, reference["kind"]))


def _names(error: ApiError, reference: Object) -> bool:
    """Whether an error is a 404 for the referenced object itself.

    A 404 can also mean that the object's kind or its scale subresource does not exist.
    """
    details = error.status.get("details") or {}
    return error.code == 404 and details.get("name") == reference["name"]


def stale_in_s(pod: Object, now_s: float) -> float | None:
    """Return the time until a pod's DisruptionTarget condition becomes stale, or None.

    A condition with the reason TerminationByKubelet never becomes stale.
    """
    told = meta.condition(pod, "DisruptionTarget") or {}
    if told.get("status") != "True" or told.get("reason") == "TerminationByKubelet":
        return None
    if pods.is_deleting(pod) or pods.is_terminated(pod):
        return None
    since = told.get("lastTransitionTime")
    return max(0.0, meta.parse_time(since) + DELETION_TIMEOUT_S - now_s) if since else 0.0


def counts_replicas(budget: Object) -> bool:
    """Whether the budget depends on the replica counts of the pods' controllers."""
    spec = budget["spec"]
    return spec.get("maxUnavailable") is not None or intstr.is_percent(spec.get("minAvailable", 1))


def _unmanaged(selector: selectors.LabelSelector) -> str:
    return (
        f"Pods selected by this PodDisruptionBudget (selector: {selector}) were found to be "
        "unmanaged. As a result, the status of the PDB cannot be calculated correctly, which may "
        'result in undefined behavior. To account for these pods please set ".spec.minAvailable" '
        "field of the PDB to an integer value."
    )


def _selector(budget: Object) -> selectors.LabelSelector:
    return selectors.from_object(budget["spec"].get("selector"))


def expected_scale(mine: Iterable[Object], find: Find) -> int:
    """Return the total replicas of these pods' controllers. Unmanaged pods do not count.

    Raises LookupError for a controller whose replica count is unknown.
    """
    scales: dict[str, int] = {}
    for pod in mine:
        reference = meta.controller_of(pod)
        if reference is None:
            continue
        owner = find(reference, meta.namespace(pod))
        if owner is None:
            raise LookupError(f"the controller of pod {meta.name(pod)} does not exist")
        above = meta.controller_of(owner)
        if above is not None and _resource_of(above) == "deployments.apps":
            owner = find(above, meta.namespace(pod)) or owner
        scales[owner["metadata"]["uid"]] = int(owner["spec"].get("replicas") or 0)
    return sum(scales.values())


def expected(budget: Object, mine: Sequence[Object], find: Find) -> tuple[int, int]:
    """Return the expected number of pods and the desired number of healthy pods, as upstream
    does.
    """
    spec = budget["spec"]
    if spec.get("maxUnavailable") is not None:
        total = expected_scale(mine, find)
        return total, max(0, total - intstr.resolve(spec["maxUnavailable"], total, True))
    least = spec.get("minAvailable")
    if least is None:
        return 0, 0  # A budget without expected pods allows no eviction.
    total = expected_scale(mine, find) if intstr.is_percent(least) else len(mine)
    return total, intstr.resolve(least, total, True)


def disrupted(
    budget: Object, mine: Iterable[Object], now_s: float
) -> tuple[dict[str, str], float | None]:
    """Return the pending evictions, and the time until the first one expires."""
    by_name = {pod["metadata"]["name"]: pod for pod in mine}
    noted: Mapping[str, str | None] = (budget.get("status") or {}).get("disruptedPods") or {}
    kept, waits = {}, []
    for name, since in noted.items():
        if since is None:  # The zero time has long expired.
            continue
        left_s = meta.parse_time(since) + DELETION_TIMEOUT_S - now_s
        pod = by_name.get(name)
        if pod is not None and not pods.is_deleting(pod) and left_s > 0:
            kept[name] = since
            waits.append(left_s)
    return kept, min(waits, default=None)


def status_of(
    budget: Object, mine: Sequence[Object], find: Find, now_s: float
) -> tuple[Object, float | None]:
    """Compute a PodDisruptionBudget's status, and the delay before its next sync.

    Raises LookupError.
    """
    kept, again_s = disrupted(budget, mine, now_s)
    total, needed = expected(budget, mine, find)
    healthy = sum(
        pods.is_ready(pod) and not pods.is_deleting(pod) and pod["metadata"]["name"] not in kept
        for pod in mine
    )
    allowed = max(0, healthy - needed) if total > 0 else 0
    status = copy.deepcopy(budget.get("status") or {})
    status |= {
        "currentHealthy": healthy,
        "desiredHealthy": needed,
        "expectedPods": total,
        "disruptionsAllowed": allowed,
        "disruptedPods": kept,
        "observedGeneration": budget["metadata"].get("generation", 0),
    }
    if not kept:
        del status["disruptedPods"]
    reason = "SufficientPods" if allowed else "InsufficientPods"
    _set(budget, status, bool(allowed), reason, "", now_s)
    return status, again_s


def failed_status(budget: Object, message: str, now_s: float) -> Object:
    """Return a fail-safe status that allows no evictions."""
    status = copy.deepcopy(budget.get("status") or {})
    status |= {"currentHealthy": 0, "desiredHealthy": 0, "expectedPods": 0} | status
    status["disruptionsAllowed"] = 0
    _set(budget, status, False, "SyncFailed", message, now_s)
    return status


def _set(
    budget: Object, status: Object, value: bool, reason: str, message: str, now_s: float
) -> None:
    condition = {
        "type": "DisruptionAllowed",
        "status": str(value),
        "reason": reason,
        "message": message,
        "observedGeneration": budget["metadata"].get("generation", 0),
    }
    meta.set_condition({"status": status}, condition, now_s)
