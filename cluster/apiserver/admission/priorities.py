"""Priority: resolves a pod's PriorityClass to a number, and allows only one default class."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from cluster.apiserver.admission.chain import Plugin, Review
from cluster.machinery import status
from cluster.machinery.builtin.priority_class import SYSTEM_CLASSES
from cluster.machinery.meta import Object

FindClass = Callable[[str], Awaitable[Object | None]]
"""Returns a class by name, or the default class for ""."""

PREEMPT = "PreemptLowerPriority"


def plugin(find: FindClass) -> Plugin:
    """Return the Priority admission plugin, which handles both pods and PriorityClasses."""

    async def admit(review: Review) -> None:
        if review.new is None or review.subresource:
            return
        if review.resource.plural == "pods" and review.operation == "create":
            await _pod(review, review.new, find)
        elif review.resource.plural == "pods" and review.old is not None:
            _keep(review.new["spec"], review.old["spec"])
        elif review.resource.plural == "priorityclasses" and review.new.get("globalDefault"):
            await _refuse_second_default(review, find)

    return admit


def _keep(spec: Object, old: Object) -> None:
    """Copy `priority` and `preemptionPolicy` from the old pod spec if the update omits them."""
    for name in ("priority", "preemptionPolicy"):
        if name in old:
            spec.setdefault(name, old[name])


async def _pod(review: Review, pod: Object, find: FindClass) -> None:
    spec = pod.setdefault("spec", {})
    name = spec.get("priorityClassName") or ""
    found = await find(name)
    if found is None and name in SYSTEM_CLASSES:  # The server has not created them yet.
        found = {"metadata": {"name": name}, "value": SYSTEM_CLASSES[name]}
    if found is None and name:
        text = f"no PriorityClass with name {name} was found"
        raise status.forbidden(review.resource, review.name, text)
    value = (found or {}).get("value", 0)
    policy = (found or {}).get("preemptionPolicy", PREEMPT)
    if spec.get("priority", value) != value:
        text = (
            f"the integer value of priority ({spec['priority']}) must not be provided in pod spec; "
            f"priority admission controller computed {value} from the given PriorityClass name"
        )
        raise status.forbidden(review.resource, review.name, text)
    if spec.get("preemptionPolicy", policy) != policy:
        text = (
            f"the string value of PreemptionPolicy ({spec['preemptionPolicy']}) must not be "
            f"provided in pod spec; priority admission controller computed {policy} from the "
            "given PriorityClass name"
        )
        raise status.forbidden(review.resource, review.name, text)
    if found is not None:
        spec["priorityClassName"] = found["metadata"]["name"]
    spec["priority"], spec["preemptionPolicy"] = value, policy


async def _refuse_second_default(review: Review, find: FindClass) -> None:
    found = await find("")
    if found is not None and found["metadata"]["name"] != review.name:
        name = found["metadata"]["name"]
        text = f"PriorityClass {name} is already marked as default. Only one default can exist"
        raise status.forbidden(review.resource, review.name, text)
