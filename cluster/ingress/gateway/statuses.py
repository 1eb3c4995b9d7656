"""Builds the statuses of GatewayClasses, Gateways and HTTPRoutes. This module performs no I/O."""

from __future__ import annotations

import copy
from collections.abc import Iterable, Sequence

from cluster.ingress.gateway.attachment import AttachmentResult
from cluster.ingress.gateway.conditions import Condition, holds
from cluster.ingress.gateway.listeners import Listener, invalid_parameters
from cluster.ingress.gateway.snapshot import CONTROLLER
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.rejection_reports import Report


def of_class(gateway_class: Object, now_s: float) -> Object:
    status = copy.deepcopy(gateway_class.get("status") or {})
    said = [Condition("Accepted", True, "Accepted")]
    return status | {"conditions": _conditions(gateway_class, status, said, now_s)}


def of_gateway(
    gateway: Object,
    found: AttachmentResult,
    reached: Sequence[Object],
    report: Report | None,
    now_s: float,
) -> Object:
    """Build a Gateway's status.

    `reached` holds the addresses of its load balancers, and `report` describes any certificates
    that a node has rejected.
    """
    key, old = meta.key(gateway), gateway.get("status") or {}
    mine = [each for each in found.listeners if meta.key(each.gateway) == key]
    known = {each["name"]: each for each in old.get("listeners") or ()}
    listeners = []
    for each in mine:
        name = each.spec["name"]
        is_affected = report and any(one.secret in report.secrets for one in each.certificates)
        said = [*each.said, _programmed(each.is_served, reached, report if is_affected else None)]
        listeners.append(
            {
                "name": name,
                "supportedKinds": each.kinds,
                "attachedRoutes": len(found.attached.get((key, name), ())),
                "conditions": _conditions(gateway, known.get(name, {}), said, now_s),
            }
        )
    programmed = _programmed(any(each.is_served for each in mine), reached, report)
    wanted = {each["value"] for each in gateway["spec"].get("addresses") or () if each.get("value")}
    if programmed.is_true and not wanted <= {_address(each)["value"] for each in reached}:
        text = "spec.addresses is not supported; the Gateway is served at status.addresses"
        programmed = Condition("Programmed", False, "AddressNotUsable", text)
    said = [invalid_parameters(gateway) or _accepted(mine), programmed]
    return {
        "addresses": [_address(each) for each in reached],
        "conditions": _conditions(gateway, old, said, now_s),
        "listeners": listeners,
    }


def of_route(route: Object, found: AttachmentResult, report: Report | None, now_s: float) -> Object:
    """Build an HTTPRoute's status, keeping the entries of other controllers."""
    old = (route.get("status") or {}).get("parents") or []
    others = [each for each in old if each.get("controllerName") != CONTROLLER]
    mine = []
    for reference, said in found.parents.get(meta.key(route), ()):
        before = [each for each in old if each not in others and each["parentRef"] == reference]
        conditions = _conditions(route, before[0] if before else {}, _on_nodes(said, report), now_s)
        entry = {"parentRef": reference, "controllerName": CONTROLLER, "conditions": conditions}
        mine.append(entry)
    return {"parents": [*others, *mine]}


def _on_nodes(said: Sequence[Condition], report: Report | None) -> Sequence[Condition]:
    """Return a route's conditions, with Accepted set to False if a node has rejected it."""
    if report is None or not holds(tuple(said), "Accepted"):
        return said
    others = (each for each in said if each.type not in ("Accepted", "PartiallyInvalid"))
    return [Condition("Accepted", False, "UnsupportedValue", report.message), *others]


def _accepted(mine: Sequence[Listener]) -> Condition:
    wrong = [each.spec["name"] for each in mine if not each.is_served]
    if not wrong:
        return Condition("Accepted", True, "Accepted")
    text = f"see the listeners {', '.join(wrong)}"
    return Condition("Accepted", len(wrong) < len(mine), "ListenersNotValid", text)


def _programmed(served: bool, reached: Sequence[Object], report: Report | None) -> Condition:
    if not served:
        return Condition("Programmed", False, "Invalid", "the configuration cannot be served")
    if report is not None:
        return Condition("Programmed", False, "Invalid", report.message)
    if not reached:
        text = "no node serves it yet (raykube install-helpers), or there is no load balancer"
        return Condition("Programmed", False, "AddressNotAssigned", text)
    return Condition("Programmed", True, "Programmed")


def _address(reached: Object) -> Object:
    if "ip" in reached:
        return {"type": "IPAddress", "value": reached["ip"]}
    return {"type": "Hostname", "value": reached["hostname"]}


def _conditions(obj: Object, old: Object, said: Iterable[Condition], now_s: float) -> list[Object]:
    """Build conditions, keeping the transition times of those that have not changed."""
    known = {each["type"]: each for each in old.get("conditions") or ()}
    found: Object = {"status": {"conditions": []}}
    for each in said:
        if each.type in known:
            found["status"]["conditions"].append(dict(known[each.type]))
        condition = {
            "type": each.type,
            "status": "True" if each.is_true else "False",
            "reason": each.reason,
            "message": each.message,
            "observedGeneration": obj["metadata"].get("generation", 0),
        }
        meta.set_condition(found, condition, now_s)
    conditions: list[Object] = found["status"]["conditions"]
    return conditions
