"""Saves the specs of planned and of added actors, so that they survive a supervisor restart."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict
from pathlib import Path
from typing import Any

from actors import state_files
from actors.component import ActorSpec, ComponentSpec

FILE_NAME, PLAN = "added.json", "plan.json"
REMOVED = "removed"
"""The kind of a saved spec that keeps a planned actor of the same name from starting."""


def to_dict(spec: ActorSpec) -> dict[str, Any]:
    """Convert an actor spec to JSON-compatible values.

    The content of each file in `spec.files` must be UTF-8 text.
    """
    fields = asdict(spec)
    for name in ("network", "launcher"):
        if not fields[name]:  # A supervisor that has not been upgraded rejects these fields.
            del fields[name]
    return fields | {"files": [[path, content.decode()] for path, content in spec.files]}


def from_dict(given: dict[str, Any]) -> ActorSpec:
    """Convert the result of `to_dict` back to a spec. Raises ValueError if it is malformed."""
    try:
        components = tuple(ComponentSpec(**component) for component in given["components"])
        files = tuple((str(path), str(content).encode()) for path, content in given["files"])
        return ActorSpec(**{**given, "components": components, "files": files})
    except (KeyError, TypeError) as error:
        raise ValueError(f"invalid actor spec: {error}") from error


def read(folder: str) -> tuple[ActorSpec, ...]:
    remedy = "put back a copy, or write `[]` to it to drop the components that were added later"
    path = Path(folder, FILE_NAME)
    return state_files.read_record(path, lambda rows: tuple(map(from_dict, rows)), remedy) or ()


def keep(folder: str, spec: ActorSpec) -> None:
    """Write an actor spec durably to the cluster directory, replacing any spec of the same name."""
    others = [to_dict(known) for known in read(folder) if known.name != spec.name]
    state_files.write_record(Path(folder) / FILE_NAME, [*others, to_dict(spec)])


def drop(folder: str, name: str) -> None:
    """Delete the saved spec of this name, if there is one."""
    others = [to_dict(known) for known in read(folder) if known.name != name]
    state_files.write_record(Path(folder) / FILE_NAME, others)


def write(folder: str, specs: Iterable[ActorSpec]) -> None:
    """Replace all saved specs atomically."""
    state_files.write_record(Path(folder) / FILE_NAME, [to_dict(spec) for spec in specs])


def write_plan(folder: str, specs: Iterable[ActorSpec]) -> None:
    state_files.write_record(Path(folder, PLAN), {"actors": [to_dict(spec) for spec in specs]})


def read_plan(folder: str) -> tuple[ActorSpec, ...]:
    path, remedy = Path(folder, PLAN), "`raykube stop` and `raykube start` rewrite it"
    specs = state_files.read_record(path, lambda plan: [*map(from_dict, plan["actors"])], remedy)
    if specs is None:
        raise FileNotFoundError(f"{path} is missing: {remedy}")
    return tuple(specs)
