"""The cases that need no change of the spec: restarts, second objects, inputs and drift.

This module does no I/O.
"""

from __future__ import annotations

import base64
import json
import re
from collections.abc import Collection, Iterator
from typing import Any

from cluster.lab.operator_tests import snapshots
from cluster.lab.operator_tests.campaigns import values
from cluster.lab.operator_tests.campaigns.cases import EXAMPLE, Case, deletion
from cluster.lab.operator_tests.campaigns.changes import patch_between
from cluster.lab.operator_tests.campaigns.oracles import LONG_NAME, Noise
from cluster.lab.operator_tests.definition_file import (
    APPLY,
    CHILD_ROLE,
    COPY,
    COPY_ROLE,
    DELETE,
    INPUT_ROLE,
    NOT_INPUTS,
    PATCH,
    RESTART,
    SET,
    TAGS,
    OperatorTest,
    Step,
)
from cluster.lab.operator_tests.snapshots import CLAIM, Snapshot
from cluster.machinery import meta
from cluster.machinery.meta import Object

RESTART_STEP = Step(RESTART)
IDLE_RESTART = Case("restart the idle operator", [EXAMPLE, RESTART_STEP])
_TAGS = {field: {values.KEY: values.TEXT} for field in TAGS}
TAGGING = Case("label and annotate the example", [EXAMPLE, Step(SET, merge={"metadata": _TAGS})])
_STRATEGIES = {
    "Deployment": ("strategy", "Recreate"),
    "StatefulSet": ("updateStrategy", "OnDelete"),
    "DaemonSet": ("updateStrategy", "OnDelete"),
}
_NOT_RECREATED = ("Job", CLAIM, "PersistentVolume", "Namespace", "ControllerRevision")
_RARELY_WATCHED = ("Secret", "ServiceAccount", "Role", "RoleBinding")
"""Watching these kinds needs broad permissions, so a repair may wait for the next reconcile."""


def second_objects(test: OperatorTest, fresh: Snapshot) -> Iterator[Case]:
    example, resource = test.example, meta.name(test.definition)
    name, namespace = meta.name(example), meta.namespace(example)
    # A name that the spec chooses for a child must differ, or the collision is the user's fault.
    children = {*map(meta.name, fresh.manifests)}
    installed = {*map(meta.name, test.manifests), namespace}
    content = {key: value for key, value in example.items() if key not in NOT_INPUTS}
    patch = patch_between(content, _renamed(content, children, installed))
    places = {"second object": (f"{name}-b", namespace)}
    if namespace:
        places["second object in another namespace"] = name, f"{namespace}-b"
    places["second object with a long name"] = f"{name[:40]}-".ljust(LONG_NAME, "b"), namespace
    for title, place in places.items():
        create = Step(COPY, "", *place, merge=patch, role=COPY_ROLE)
        yield Case(title, [EXAMPLE, create, Step(DELETE, resource, *place, role=COPY_ROLE)])


def _renamed(
    value: Any, children: Collection[str], installed: Collection[str], key: str = ""
) -> Any:
    if isinstance(value, dict):
        return {k: _renamed(child, children, installed, k) for k, child in value.items()}
    if isinstance(value, list):
        return [_renamed(child, children, installed, key) for child in value]
    if not isinstance(value, str) or value in installed:
        return value
    is_name = key.lower().endswith(("name", "prefix"))
    is_part = is_name and any(f"-{value}-" in f"-{child}-" for child in children)
    return f"{value}-b" if is_part or value in children else value


def inputs(test: OperatorTest) -> Iterator[Case]:
    """Yield cases that edit, delete or delay the ConfigMaps and Secrets that the spec names."""
    named = [value for _, value in snapshots.leaves(test.example.get("spec"))]
    for obj in test.manifests:
        if obj["kind"] not in ("ConfigMap", "Secret") or meta.name(obj) not in named:
            continue
        address = obj["kind"], meta.name(obj), meta.namespace(obj)
        title = f"{obj['kind']} {meta.key(obj)}"
        if patch := _input_edit(obj):
            edit = Step(PATCH, *address, merge=patch, role=INPUT_ROLE)
            yield Case(f"input: edit {title}", [EXAMPLE, edit, RESTART_STEP])
        # The deletion of a namespace or a release removes objects in any order.
        delete = Step(DELETE, *address, role=INPUT_ROLE)
        steps = [EXAMPLE, delete, deletion(test.example)]
        yield Case(f"input: delete {title}, and then the example", steps)
        restore = Step(APPLY, source=json.dumps(obj), role=INPUT_ROLE)
        # The restart drops any watch that the operator has opened for the first example.
        steps = [EXAMPLE, deletion(test.example), RESTART_STEP, delete, EXAMPLE, restore]
        yield Case(f"input: create {title} after the example", steps)


def _input_edit(obj: Object) -> Object:
    """Return a patch that keeps the format of each text: a word grows, and a file gains a line."""
    is_secret, texts = obj["kind"] == "Secret", dict(obj.get("data") or {})
    if is_secret:
        decoded = {key: base64.b64decode(value) for key, value in texts.items()}
        texts = {key: value.decode() for key, value in decoded.items() if value.isascii()}
    edited = {
        key: text + ("0" if re.fullmatch(r"[\w-]+", text) else "\n")
        for key, text in (texts | (obj.get("stringData") or {})).items()
        if text and text not in ("true", "false")
    }
    return {"stringData" if is_secret else "data": edited} if edited else {}


def drift(
    example: Object, first: Step, child: Object, noise: Noise, *, is_watching: bool
) -> Iterator[Case]:
    """Yield cases that delete or edit a child. `is_watching` is whether any child is watched."""
    kind, place = child["kind"], snapshots.place(child)
    is_generated = kind == "Secret" and any(name == place for name, _ in noise.fields)
    if kind == "Pod" and is_watching and (prefix := child["metadata"].get("generateName")):
        delete = Step(DELETE, kind, f"{prefix}*", meta.namespace(child), role=CHILD_ROLE)
        if place.endswith(f"/{delete.name}"):  # Otherwise the prefix is random too.
            yield Case(f"drift: delete {place}", [first, delete])
    if kind in (*_NOT_RECREATED, *noise.randomly_named_kinds) or "*" in place or is_generated:
        return
    is_prompt = is_watching and meta.namespace(child) and kind not in _RARELY_WATCHED
    after = [] if is_prompt else [RESTART_STEP]
    address = snapshots.kubectl_kind(child), meta.name(child), meta.namespace(child)
    delete = Step(DELETE, *address, role=CHILD_ROLE)
    yield Case(f"drift: delete {place}", [first, delete, *after])
    for field, patch in _edits(child, example):
        edit = Step(PATCH, *address, merge=patch, role=CHILD_ROLE)
        yield Case(f"drift: edit the {field} of {place}", [first, edit, *after])
    if kind in _STRATEGIES and is_prompt:
        # The operator may keep or undo this edit, but must neither crash nor loop.
        field, strategy = _STRATEGIES[kind]
        spec = {field: {"type": strategy, "rollingUpdate": None}, "template": {"metadata": _TAGS}}
        edit = Step(PATCH, *address, merge={"metadata": _TAGS, "spec": spec}, role=CHILD_ROLE)
        yield Case(f"customize {place}", [first, edit, deletion(example)])
    if not is_prompt:  # A finalizer must cope with a child that is already gone.
        yield Case(f"delete {place}, and then the example", [first, delete, deletion(example)])


def _edits(child: Object, example: Object) -> Iterator[tuple[str, Object]]:
    """Yield merge patches for fields that an operator is sure to have set."""
    match child:
        case {"kind": "ConfigMap" | "Secret", "data": dict(data)} if data:
            text = base64.b64encode(b"edited").decode() if child["kind"] == "Secret" else "edited"
            yield "data", {"data": {min(data): text}}
        case {"kind": "Service", "spec": {"selector": dict(selector)}} if selector:
            yield "selector", {"spec": {"selector": {min(selector): "edited"}}}
        case {"kind": "Role" | "ClusterRole", "rules": [_, *others]}:
            yield "rules", {"rules": others}
        case {"spec": {"template": {"spec": {"containers": [main, *others]}}} as spec}:
            containers = [main | {"image": values.IMAGE}, *others]
            yield "image", {"spec": {"template": {"spec": {"containers": containers}}}}
            # Unless the example sets a number of replicas, an autoscaler may own the field.
            fields = snapshots.leaves(example)
            counts = [n for path, n in fields if path.lower().endswith(("replicas", "size"))]
            if spec.get("replicas") in counts:
                yield "replicas", {"spec": {"replicas": spec["replicas"] + 1}}
