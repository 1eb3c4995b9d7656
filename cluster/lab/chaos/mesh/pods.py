"""Translates a Chaos Mesh pod selector and its mode to the target of a fault.

This module does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence

from cluster.lab.chaos.mesh.values import reject
from cluster.machinery import selectors
from cluster.machinery.meta import Object

Warn = Callable[[str], None]
_EXPRESSIONS = {
    "In": "{key} in ({values})", "NotIn": "{key} notin ({values})",
    "Exists": "{key}", "DoesNotExist": "!{key}",
}  # fmt: skip


def target(spec: Object, namespace: str, at: str, warn: Warn) -> Object:
    """Build a fault's target from the `selector`, `mode` and `value` in `spec`.

    Raises ValueError.
    """
    pods = _pods(spec["selector"], namespace, f"{at}.selector", warn)
    return {"pods": pods, **_amount(spec, f"{at}.value", warn)}


def _amount(spec: Object, at: str, warn: Warn) -> Object:
    mode, value = spec["mode"], spec.get("value", "")
    if mode in ("one", "all"):
        if value:
            warn(f"{at} has no effect with the mode {mode}")
        return {"count": 1} if mode == "one" else {"percent": 100}
    number = int(value) if re.fullmatch(r"[0-9]{1,9}", value) else 0
    if mode == "fixed":
        if not number:
            reject(at, f"the mode fixed needs a positive number, found {value!r}")
        return {"count": number}
    if not 0 < number <= 100:
        reject(at, f"the mode {mode} needs a number from 1 to 100, found {value!r}")
    return {"percent": number, "rounding": "Up" if mode == "fixed-percent" else "Random"}


def _pods(selector: Object, namespace: str, at: str, warn: Warn) -> Object:
    if named := selector.get("pods"):
        for field in sorted(name for name in selector if selector[name] and name != "pods"):
            warn(f"{at}.{field} has no effect together with pods")
        names = [f"{where}/{name}" for where, there in named.items() for name in there]
        if not names:
            reject(f"{at}.pods", "names no pod")
        return {"namespaces": [*named], "names": names}
    if selector.get("nodes") and selector.get("nodeSelectors"):
        reject(f"{at}.nodeSelectors", "is not supported together with nodes; give only one")
    labels = _labels(selector.get("labelSelectors", {}), f"{at}.labelSelectors")
    for number, each in enumerate(selector.get("expressionSelectors", ())):
        labels.append(_expression(each, f"{at}.expressionSelectors[{number}]"))
    fields = selector.get("fieldSelectors", {})
    escaped = {name: re.sub(r"([\\,=])", r"\\\1", value) for name, value in fields.items()}
    found = {
        "namespaces": selector.get("namespaces") or [namespace],
        "selector": ",".join(labels),
        "fieldSelector": ",".join(f"{name}={value}" for name, value in escaped.items()),
        "annotations": selector.get("annotationSelectors"),
        "nodes": selector.get("nodes"),
        "nodeSelector": ",".join(_labels(selector.get("nodeSelectors", {}), f"{at}.nodeSelectors")),
        "phases": selector.get("podPhaseSelectors"),
    }
    return {name: value for name, value in found.items() if value}


def _labels(labels: Mapping[str, str], at: str) -> list[str]:
    for key, value in labels.items():
        _verify(key, [value], at)
    return [f"{key}={value}" for key, value in labels.items()]


def _expression(expression: Object, at: str) -> str:
    operator, values = expression["operator"], expression.get("values", [])
    _verify(expression["key"], values, at)
    if bool(values) != operator.endswith("In"):
        reject(f"{at}.values", f"the operator {operator} takes {'no ' * bool(values)}values")
    return _EXPRESSIONS[operator].format(key=expression["key"], values=",".join(values))


def _verify(key: str, values: Sequence[str], at: str) -> None:
    if not selectors.is_label_key(key):
        reject(at, f"{key!r} is not a valid label key")
    for value in values:
        if not selectors.is_label_value(value):
            reject(at, f"{value!r} is not a valid label value")
