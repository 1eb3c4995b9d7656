"""Dry-run creates of a small and a large object of every built-in kind, next to kube-apiserver.

usage: scripts/bench kinds [--peer KUBECONFIG] [--rounds 1] [--seconds 4] [--alone] [KIND...]

The small object is the API fuzzer's longest example. The large object has each of its lists and
maps extended to 50 entries, or as far as the servers accept. The other options are those of
`scripts/bench api`.
"""

from __future__ import annotations

import asyncio
import contextlib
import copy
import json
import os
import tempfile
from collections.abc import Awaitable, Callable, Iterator
from pathlib import Path
from typing import Any

from api_sides import CONNECTIONS, JSON, Side, parser, sides
from fuzz.differential import kinds

from actors.seams import system_seams
from cluster.client import Client
from cluster.machinery.meta import Object

LENGTHS = (50, 16, 4)
IDENTIFYING = {"name", "port", "containerPort", "ip", "addresses", "mountPath", "path", "host"}
"""The fields that differ between the items of a list."""
CLIENTS = {"small": CONNECTIONS, "large": 4}
"""More concurrent requests for a large object would not finish within a short measurement."""
QUERY = "?dryRun=All&fieldValidation=Strict"


def vary(value: Any, number: int) -> Any:
    match value:
        case dict():
            return {k: vary(v, number) if k in IDENTIFYING else v for k, v in value.items()}
        case list():
            return [vary(item, number) for item in value]
        case int():
            return value + number
        case str() if value.startswith("192.0.2."):
            return f"192.0.2.{100 + number}"
    return f"{value}{number}"


def extend(collection: Any, length: int) -> Any:
    numbers = range(len(collection), length)
    if isinstance(collection, list):
        return collection + [copy.deepcopy(vary(collection[0], number)) for number in numbers]
    key, value = next(iter(collection.items()))
    return collection | {vary(key, number): copy.deepcopy(value) for number in numbers}


def collections(parent: Any) -> Iterator[tuple[Any, Any]]:
    """Yield the parent and the key of each list and object, from the outside in."""
    for key in parent if isinstance(parent, dict) else [0]:
        if isinstance(parent[key], dict | list) and parent[key]:
            yield parent, key
            yield from collections(parent[key])


async def enlarge(small: Object, is_valid: Callable[[Object], Awaitable[bool]]) -> Object:
    large = copy.deepcopy(small)
    labelled = large["metadata"] | {"labels": {"a": "b"}, "annotations": {"a": "b"}}
    if await is_valid(large | {"metadata": labelled}):
        large["metadata"] = labelled
    for parent, key in [*collections(large)]:
        original = parent[key]
        for length in (each for each in LENGTHS if each > len(original)):
            parent[key] = extend(original, length)
            if await is_valid(large):
                break
            parent[key] = original
    return large


async def generate(kind: kinds.Kind, clients: list[Client], namespace: str) -> dict[str, Object]:
    async def is_valid(obj: Object) -> bool:
        path, body = kind.collection(namespace) + QUERY, json.dumps(obj).encode()
        responses = [
            await client.raw("POST", path, body=body, headers={"Content-Type": JSON})
            for client in clients
        ]
        return all(response.status == 201 for response in responses)

    name = "192.0.2.1" if kind.name == "IPAddress" else "generated"
    examples = [kind.example(at, name, namespace) for at in range(len(kind.examples))]
    if kind.name == "Service":  # Concurrent dry runs would compete for the same node ports.
        for example in examples:
            example["spec"]["type"] = "ClusterIP"
    valid = [example for example in examples if await is_valid(example)]
    if not valid:
        raise RuntimeError(f"the servers accept no example of {kind.name}")
    small = max(valid, key=lambda example: len(json.dumps(example)))
    return {"small": small, "large": await enlarge(small, is_valid)}


async def measure(
    servers: list[Side], selected: list[kinds.Kind], rounds: int, seconds: float
) -> None:
    namespace = f"kinds-{os.getpid()}"
    async with contextlib.AsyncExitStack() as stack:
        clients = [Client(side.config, system_seams(), "bench") for side in servers]
        for side, client in zip(servers, clients, strict=True):
            stack.push_async_callback(client.close)
            await side.prepare(namespace)
        generated = []
        for kind in selected:
            # An older peer lacks the newest kinds.
            listed = await clients[-1].raw("GET", f"{kind.collection(namespace)}?limit=1")
            count = 1 if listed.status == 404 else len(servers)
            objects = await generate(kind, clients[:count], namespace)
            generated.append((kind, objects, servers[:count]))
    for kind, objects, serving in generated:
        for size, obj in objects.items():
            body = json.dumps(obj).encode()
            name = f"{size} {kind.api_version} {kind.name}, {len(body)} bytes"
            path = kind.collection(namespace) + QUERY
            for side in serving * rounds:
                side.load(name, seconds, "POST", path, body, connections=CLIENTS[size])


def main() -> None:
    options = parser((__doc__ or "").partition("usage: ")[2])
    options.add_argument("--rounds", type=int, default=1)
    options.add_argument("kinds", nargs="*")
    arguments = options.parse_args()
    selected = [k for k in kinds.built_in() if k.name in arguments.kinds or not arguments.kinds]
    if unknown := set(arguments.kinds) - {kind.name for kind in selected}:
        options.error(f"unknown kinds: {', '.join(sorted(unknown))}")
    with tempfile.TemporaryDirectory(prefix="rk-") as home, sides(arguments, Path(home)) as servers:
        asyncio.run(measure(servers, selected, arguments.rounds, arguments.seconds))


if __name__ == "__main__":
    main()
