"""Generates values for a shape, and mutates objects. Most values suit the name of their field."""

from __future__ import annotations

import copy
import re
from functools import cache
from random import Random
from typing import Any

from fuzz.differential.shapes import ANY, Shape

INVALID_SHARE = 0.08
NODE_PORTS = (30001, 30002)

_WORDS = ("a", "b", "web")
_ODD_STRINGS = ("", "Not_Valid!", "a.b", "x" * 64, "-", "1", "a/b", " ", "..", "*", "é")
_SCALARS: dict[str, tuple[tuple[Any, ...], tuple[Any, ...]]] = {  # Usual and odd values.
    "boolean": ((True, False), (False,)),
    "integer": ((0, 1, 1, 2, 3, 10, 60), (-1, 0, 101, 70000, 2**31 - 1)),
    "number": ((0, 1, 2.5, 10), (-1.5, 1e9)),
    "bytes": (("YQ==", "Yg==", ""), ("not base64",)),
    "quantity": (("1", "2", "100m", "1Gi", "0.5", 2, "1024Mi"), ("0", "-1", "0.0001", "1e3", "x")),
    "time": (
        ("2020-01-01T00:00:00Z", "2021-06-01T12:00:00Z"),
        ("2020-01-01T02:00:00+02:00", "2020-01-01T00:00:00.5Z", "2020-01-01"),
    ),
    "microtime": (
        ("2020-01-01T00:00:00.000000Z", "2021-06-01T12:00:00.123456Z"),
        ("2020-01-01T00:00:00Z", "2020-01-01T02:00:00.000000+02:00"),
    ),
    "int-or-string": ((1, 2, 80, "25%", "web"), (0, -1, "", "0%", "200%", "1", 70000)),
}
_STRINGS = {  # By a pattern for the name of the field. The first match counts.
    r"ips?$|^addresses$|^nameservers$": ("192.0.2.1", "192.0.2.2", "2001:db8::1"),
    r"cidrs?$|^except$|ranges$": ("192.0.2.0/24", "192.0.2.0/28", "2001:db8::/64"),
    r"^(mount|volume|device|terminationMessage)Path$|^workingDir$": ("/a", "/b", "/a/b"),
    r"path$": ("/a", "a", "a/b"),
    r"^fieldPath$": ("metadata.name", "spec.nodeName", "metadata.labels['a']"),
    r"^image$|^reference$": ("a.invalid/b", "a.invalid/b:1", "a.invalid/b:latest"),
    r"^apiVersions?$": ("v1", "apps/v1"),
    r"groups?$": ("", "apps", "ex.test"),
    r"^kind$": ("Pod", "Role", "User", "ServiceAccount", "PersistentVolumeClaim"),
    r"^operator$": ("In", "NotIn", "Exists", "DoesNotExist"),
    r"^status$": ("True", "False", "Unknown"),
    r"^type$": ("Ready", "Complete", "Failed", "ex.test/a", "string", "object"),
    r"^reason$": ("Because", "Other"),
    r"^finalizers$": ("ex.test/a", "ex.test/b", "plain"),
    r"expression$|^rule$": ("true", "1 == 1", "'a'", "object.x ==", "self == oldSelf"),
    r"^resource$": ("limits.cpu", "requests.memory", "pods"),
    r"^url$": ("https://a.invalid/", "http://a.invalid/", "https://a.invalid/?q"),
    r"^hosts?$|driver|^provisioner$|^attacher$": ("a.invalid", "b.invalid"),
    r"^(signerName|controller|managedBy|controllerName)$": ("ex.test/a", "ex.test/b"),
    r"^schedule$": ("* * * * *", "@daily", "61 * * * *", "TZ=UTC 1 * * * *"),
    r"^timeZone$": ("Etc/UTC", "Europe/Berlin", "Local"),
    r"^verbs$": ("get", "list", "*"),
    r"^nonResourceURLs$": ("/a", "/a/*"),
    r"Indexes$": ("0", "0-1", "1,3"),
}
_RESOURCES = ("cpu", "memory", "storage", "ephemeral-storage", "ex.test/gpu", "hugepages-2Mi")
_PORT = re.compile(r"port$", re.I)
_FILE_MODE = re.compile(r"mode$", re.I)


@cache
def _strings_for(name: str) -> tuple[str, ...]:
    ordered = sorted(_STRINGS, key=lambda pattern: pattern == r"path$")  # The most general is last.
    return next((_STRINGS[p] for p in ordered if re.search(p, name, re.I)), _WORDS)


def generate(random: Random, shape: Shape, name: str, depth: int = 3) -> Any:
    """Return a small value for the field `name`."""
    if shape.kind == "struct":
        optional = [field for field in shape.fields if field not in shape.required]
        count = min(len(optional), random.choice((0, 1, 1, 2, 3)) if depth > 0 else 0)
        names = [field for field in shape.required if random.random() > INVALID_SHARE / 2]
        names += random.sample(optional, count)
        if "name" in optional and random.random() < 0.7:
            names.append("name")
        return {field: generate(random, shape.fields[field], field, depth - 1) for field in names}
    if shape.element is not None:
        count = random.choice((1, 1, 1, 2, 2, 0))
        items = [generate(random, shape.element, name, depth) for _ in range(count)]
        return items if shape.kind == "list" else {_key(random, shape): item for item in items}
    if shape.kind == "any":
        return copy.deepcopy(random.choice((1, "a", True, 1.5, {"a": 1}, {"b": {"c": "d"}}, [1])))
    return _scalar(random, shape, name)


def _key(random: Random, shape: Shape) -> str:
    if random.random() < INVALID_SHARE / 2:
        return random.choice(_ODD_STRINGS)
    if shape.element is not None and shape.element.kind == "quantity":
        return random.choice((*_RESOURCES, "cpu", "memory"))
    return random.choice((*_WORDS, "ex.test/k"))


def _scalar(random: Random, shape: Shape, name: str) -> Any:
    usual, odd = _SCALARS.get(shape.kind) or (_strings_for(name), _ODD_STRINGS)
    if random.random() < INVALID_SHARE:
        return random.choice(odd)
    if shape.kind == "integer" and _PORT.search(name):
        usual = NODE_PORTS if name.lower().endswith("nodeport") else (80, 443, 8080)
    elif shape.kind == "integer" and _FILE_MODE.search(name):
        usual = (0, 0o400, 0o644)
    return random.choice(shape.enum or usual)


def mutate(random: Random, obj: dict[str, Any], shape: Shape, focus: str = "") -> None:
    """Change one place of the object in place. `focus` names the top-level field to prefer."""
    if focus in shape.fields and random.random() < 0.85:
        _mutate_field(random, obj, focus, shape.fields[focus], focus, 0.97)
        return
    weights = [{"metadata": 0.6, "status": 0.2, "spec": 4}.get(name, 1) for name in shape.fields]
    [name] = random.choices(list(shape.fields), weights)
    _mutate_field(random, obj, name, shape.fields[name], name, 0.97)


def _mutate_field(
    random: Random, parent: Any, key: Any, shape: Shape, name: str, descend: float = 0.85
) -> None:
    exists = isinstance(parent, list) or key in parent
    value = parent[key] if exists else None
    holder = list if shape.kind == "list" else dict
    is_container = shape.kind in ("struct", "map", "list") and isinstance(value, holder)
    if is_container and random.random() < descend:
        _mutate_container(random, value, shape, name)
        return
    draw = random.random()
    if draw < 0.25 and exists:
        del parent[key]
    elif draw > 0.97:
        parent[key] = None
    elif draw > 0.96:
        parent[key] = random.choice(("text", 7, True, ["text"]))  # Usually the wrong type.
    else:
        parent[key] = generate(random, shape, name)


def _mutate_container(random: Random, value: Any, shape: Shape, name: str) -> None:
    element = shape.element or ANY
    if shape.kind == "struct":
        present = [field for field in shape.fields if field in value]
        nested = [field for field in present if isinstance(value[field], dict | list)]
        field = random.choice(random.choice((present, nested, [], [])) or list(shape.fields))
        if random.random() < 0.005:
            value["unknownField"] = 1
        else:
            _mutate_field(random, value, field, shape.fields[field], field)
    elif shape.kind == "map":
        key = random.choice([*sorted(value), _key(random, shape)])
        _mutate_field(random, value, key, element, name)
    elif value and (draw := random.random()) < 0.75:
        if draw < 0.04:
            value.append(copy.deepcopy(random.choice(value)))
        elif draw < 0.08:
            value.reverse()
        else:
            _mutate_field(random, value, random.randrange(len(value)), element, name)
    else:
        value.insert(random.randint(0, len(value)), generate(random, element, name))
