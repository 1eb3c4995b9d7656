"""Generates the requests for one object: a create, several writes, a read and a delete.

Each server has its own Scenario with the same seed. An update starts from that server's own
response, so the requests differ only in values that the servers allocate.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Iterator
from dataclasses import dataclass, field
from random import Random
from typing import Any
from urllib.parse import quote, urlencode

from fuzz.differential import shapes
from fuzz.differential.kinds import ONLY_EXAMPLE_STORED, Kind, Object
from fuzz.differential.values import mutate

from cluster.machinery import schema

CONTENT_TYPES = {
    "json-patch": "application/json-patch+json",
    "merge-patch": "application/merge-patch+json",
    "strategic-patch": "application/strategic-merge-patch+json",
    "apply": "application/apply-patch+yaml",
}
_METHODS = {"create": "POST", "update": "PUT", "get": "GET", "delete": "DELETE"}
_MANAGERS = ("alpha", "beta", "gamma")
_SCALE = shapes.of_type(schema.type_for("autoscaling/v1", "Scale") or "")
_IDENTITY = ("username", "uid", "groups", "extra")
_WRITES = 12


@dataclass(frozen=True)
class Request:
    verb: str
    path: str
    body: Any = None
    query: dict[str, str] = field(default_factory=dict)
    subresource: str = ""

    @property
    def method(self) -> str:
        return _METHODS.get(self.verb, "PATCH")

    @property
    def url(self) -> str:
        path = "/".join(filter(None, [self.path, self.subresource]))
        return f"{path}?{urlencode(self.query)}" if self.query else path

    @property
    def is_dry_run(self) -> bool:
        return "dryRun" in self.query

    def __str__(self) -> str:
        return f"{self.verb} {self.url} {'' if self.body is None else json.dumps(self.body)}"


class Scenario:
    """The caller sets `current` to the stored object, or None, after each request."""

    def __init__(self, seed: int, kind: Kind, name: str, namespace: str) -> None:
        self._random, self._kind, self._namespace = Random(seed), kind, namespace
        self._example = kind.example(self._random.randrange(len(kind.examples)), name, namespace)
        self._applied: dict[tuple[str, str], Object] = {}
        self._prefix = ""
        self.current: Object | None = None

    def path(self, api_version: str = "") -> str:
        name = quote((self.current or self._example)["metadata"]["name"], safe="")
        return f"{self._kind.collection(self._namespace, api_version)}/{name}"

    def generated_prefix(self, request: Request) -> str:
        """Return the `generateName` from which the server chose the object's name, or ""."""
        metadata = request.body.get("metadata") if request.verb == "create" else None
        if isinstance(metadata, dict) and not metadata.get("name"):
            self._prefix = str(metadata.get("generateName") or "")
        return self._prefix

    def requests(self) -> Iterator[Request]:
        for _ in range(4):
            yield self._create()
            if self.current is not None:
                break
        if self.current is None and self._kind.is_stored:
            collection = self._kind.collection(self._namespace)
            yield Request("create", collection, self._example, {"fieldManager": "alpha"})
        for _ in range(_WRITES):
            if self.current is not None:
                yield self._write()
        if self.current is not None:
            yield Request("get", self.path())
            yield Request("delete", self.path())

    def _query(self) -> dict[str, str]:
        random, kind = self._random, self._kind
        query = {"fieldManager": random.choice(_MANAGERS)}
        if random.random() < 0.03 or not kind.is_stored or kind.name in ONLY_EXAMPLE_STORED:
            query["dryRun"] = "All"
        if random.random() < 0.1:
            query["fieldValidation"] = random.choice(("Strict", "Ignore"))
        return query

    def _mutated(self, obj: Object, subresource: str = "") -> Object:
        changed = copy.deepcopy(obj)
        shape = _SCALE if subresource == "scale" else self._kind.shape
        focus = "status" if subresource in ("status", "approval") else "spec" if subresource else ""
        for _ in range(self._random.choice((1, 1, 1, 2, 2, 3))):
            mutate(self._random, changed, shape, focus)
        return changed

    def _create(self) -> Request:
        if self._kind.is_stored and self._random.random() < 0.3:
            return self._apply("")
        body = self._mutated(self._example)
        return Request("create", self._kind.collection(self._namespace), body, self._query())

    def _write(self) -> Request:
        random = self._random
        subresource = ""
        if self._kind.subresources and random.random() < 0.35:
            subresource = random.choice(self._kind.subresources)
        [verb] = random.choices(["update", *CONTENT_TYPES, "delete"], (4, 3, 3, 3, 7, 0.3))
        if verb == "delete":
            policy = random.choice(("Foreground", "Background", "Orphan"))
            query = {k: v for k, v in self._query().items() if k == "dryRun"}
            return Request("delete", self.path(), None, query | {"propagationPolicy": policy})
        if verb == "apply":
            return self._apply(subresource)
        if verb == "strategic-patch" and self._kind.is_custom and random.random() < 0.95:
            verb = "merge-patch"
        assert self.current is not None
        old = self._scale() if subresource == "scale" else editable(self.current)
        new = self._mutated(old, subresource)
        body: Any = new
        if verb == "json-patch":
            body = list(json_patch(old, new, ""))
        elif verb != "update":
            body = merge_patch(old, new)
        if verb == "strategic-patch":
            _add_directives(random, body, old, self._kind.shape)
        return Request(verb, self.path(), body, self._query(), subresource)

    def _scale(self) -> Object:
        metadata = {"name": (self.current or self._example)["metadata"]["name"]}
        head = {"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": metadata}
        return head | {"spec": {"replicas": self._random.randrange(4)}}

    def _apply(self, subresource: str) -> Request:
        random, query = self._random, self._query()
        key = query["fieldManager"], subresource
        head = {name: self._example[name] for name in ("apiVersion", "kind")}
        example_name = self._example["metadata"]["name"]
        head["metadata"] = {"name": example_name}
        bases = [self._applied.get(key, self._example)] * 2 + [self._example]
        if self.current is not None:
            bases += [head, *self._applied.values()][:3]
        base = random.choice([each for each in bases if each["kind"] == self._kind.name])
        if subresource == "scale":
            base = self._scale()
        config = base if random.random() < 0.15 else self._mutated(base, subresource)
        self._applied[key] = config
        if self.current is not None and self._prefix:
            generated_name = self.current["metadata"]["name"]
            config = json.loads(json.dumps(config).replace(example_name, generated_name))
        if random.random() < 0.5:
            query["force"] = "true"
        version = random.choice((self._kind.api_version, *self._kind.other_versions))
        if version != self._kind.api_version:
            config = config | {"apiVersion": version}
        return Request("apply", self.path(version), config, query, subresource)


def editable(stored: Object) -> Object:
    """Return a copy of a stored object that has the same fields and order for both servers."""
    obj: Object = json.loads(json.dumps(stored, sort_keys=True))
    obj["metadata"].pop("managedFields", None)
    if obj["kind"] == "CertificateSigningRequest":  # These describe each server's own user.
        obj["spec"] = {k: v for k, v in obj["spec"].items() if k not in _IDENTITY}
    return _without_nulls(obj) if schema.type_for(obj["apiVersion"], obj["kind"]) else obj


def _without_nulls(value: Any) -> Any:
    """Remove the fields that only the peer serializes, so that both scenarios draw the same."""
    if isinstance(value, dict):
        return {k: _without_nulls(v) for k, v in value.items() if v is not None and v != []}
    return [_without_nulls(item) for item in value] if isinstance(value, list) else value


def merge_patch(old: Object, new: Object) -> Object:
    """Return the JSON merge patch that turns `old` into `new`."""
    patch: Object = {name: None for name in old if name not in new}
    for name, value in new.items():
        if isinstance(value, dict) and isinstance(old.get(name), dict):
            if value != old[name]:
                patch[name] = merge_patch(old[name], value)
        elif name not in old or value != old[name]:
            patch[name] = value
    return patch


def json_patch(old: Any, new: Any, pointer: str) -> Iterator[Object]:
    """Yield the JSON patch operations that turn `old` into `new`."""
    if isinstance(old, list) and isinstance(new, list):
        if new and new[:-1] == old:
            yield {"op": "add", "path": f"{pointer}/-", "value": new[-1]}
            return
        if len(old) == len(new):
            old, new = dict(enumerate(old)), dict(enumerate(new))
    if not isinstance(old, dict) or not isinstance(new, dict):
        if old != new:
            yield {"op": "replace", "path": pointer, "value": new}
        return
    for name in {**old, **new}:
        path = f"{pointer}/{str(name).replace('~', '~0').replace('/', '~1')}"
        if name not in new:
            yield {"op": "remove", "path": path}
        elif name not in old:
            yield {"op": "add", "path": path, "value": new[name]}
        else:
            yield from json_patch(old[name], new[name], path)


def _add_directives(random: Random, patch: Object, old: Any, shape: shapes.Shape) -> None:
    """Add the directives that kubectl generates to a strategic merge patch."""
    for name, value in list(patch.items()):
        below, before = shape.fields.get(name), old.get(name)
        if below is None or not before:
            continue
        if isinstance(value, dict) and isinstance(before, dict):
            _add_directives(random, value, before, below)
            if below.kind == "map" and random.random() < 0.1:
                value["$patch"] = "replace"
        elif isinstance(value, list) and name == "finalizers":
            patch[f"$deleteFromPrimitiveList/{name}"] = [v for v in before if v not in value]
        elif isinstance(value, list) and (key := below.merge_key):
            kept = [item[key] for item in value if isinstance(item, dict) and key in item]
            if random.random() < 0.5:
                patch[f"$setElementOrder/{name}"] = [{key: each} for each in kept]
            if random.random() < 0.1:
                value.append({"$patch": "replace"})
            else:
                gone = [item[key] for item in before if key in item and item[key] not in kept]
                value += [{key: each, "$patch": "delete"} for each in gone]
