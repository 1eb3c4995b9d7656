"""Resolves CDI device names such as `vendor.com/gpu=0` to container edits.

See https://github.com/cncf-tags/container-device-interface, version 1. Container runtimes read the
specs themselves; this module is for the built-in process runtime. This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

from cluster.engine.interface.containers import ContainerSpec, Mount
from cluster.machinery.meta import Object

_NOT_DONE = {
    "netDevices": "network devices",
    "intelRdt": "Intel RDT",
}
"""The containerEdits fields that the process runtime ignores."""


class UnknownDevices(Exception):
    """A CDI device is not defined by any spec, or is defined twice in the same directory."""


@dataclass(frozen=True)
class ResolvedEdits:
    """The ordered CDI edits for a container. `left_out` names the unsupported fields in them."""

    edits: Sequence[Object]
    left_out: Sequence[str] = ()


def find(specs: Iterable[Sequence[Object]], names: Iterable[str]) -> ResolvedEdits:
    """Resolve CDI device names to container edits. Raises UnknownDevices.

    Specs in later directories take precedence.
    """
    known: dict[str, tuple[Object, Object]] = {}
    for folder in specs:
        known |= _unambiguous(folder)
    names = list(dict.fromkeys(names))
    if missing := [name for name in names if name not in known]:
        raise UnknownDevices(f"unresolvable CDI devices {', '.join(missing)}")
    edits: list[Object] = []
    general: list[int] = []
    for spec, device in (known[name] for name in names):
        if id(spec) not in general:  # The edits that all devices of a spec share.
            general.append(id(spec))
            edits.append(spec.get("containerEdits") or {})
        edits.append(device.get("containerEdits") or {})
    return ResolvedEdits([each for each in edits if each], _left_out(edits))


def device_names(specs: Iterable[Sequence[Object]]) -> set[str]:
    return {name for folder in specs for name in _unambiguous(folder)}


def _unambiguous(specs: Iterable[Object]) -> dict[str, tuple[Object, Object]]:
    """Map each unambiguous device name to its device and spec."""
    found: dict[str, tuple[Object, Object]] = {}
    twice = set()
    for spec in specs:
        for device in spec.get("devices") or ():
            name = f"{spec.get('kind')}={device.get('name')}"
            twice |= {name} & found.keys()
            found[name] = spec, device
    return {name: each for name, each in found.items() if name not in twice}


def _left_out(edits: Iterable[Object]) -> list[str]:
    edits = list(edits)
    found = [text for name, text in _NOT_DONE.items() if any(each.get(name) for each in edits)]
    kinds = {mount.get("type") or "bind" for each in edits for mount in each.get("mounts") or ()}
    return found + [f"mounts of type {kind}" for kind in sorted(kinds - {"bind", "none"})]


def apply(
    spec: ContainerSpec, edits: Iterable[Object], on_machine: Callable[[str], str] = str
) -> ContainerSpec:
    """Apply CDI edits to a container spec.

    `on_machine` translates a path that a driver reported into a host path.
    """
    env, mounts, groups = dict(spec.env), {m.target: m for m in spec.mounts}, list(spec.groups)
    hooks = list(spec.hooks)
    for each in edits:
        env |= _environment(each.get("env") or ())
        found = (*_mounts(each), *_nodes(each))
        mounts |= {m.target: replace(m, source=on_machine(m.source)) for m in found}
        hooks += [_hook(hook, on_machine) for hook in each.get("hooks") or ()]
        groups += [gid for gid in each.get("additionalGids") or () if gid not in groups]
    ordered = sorted(mounts.values(), key=lambda mount: mount.target.count("/"))
    return replace(spec, env=env, mounts=ordered, groups=groups, hooks=hooks)


def _hook(hook: Object, on_machine: Callable[[str], str]) -> Object:
    """Translate a CDI hook's path to a host path, unless the hook runs inside the container."""
    is_inside = hook["hookName"] == "startContainer"
    return hook if is_inside else hook | {"path": on_machine(hook["path"])}


def without(hooks: Iterable[Mapping[str, Any]], run: Collection[str]) -> list[str]:
    """Return the kinds of CDI hooks that a container needs but that the runtime does not run."""
    kinds = {str(hook["hookName"]) for hook in hooks}
    return [f"{kind} hooks" for kind in sorted(kinds - {*run})]


def _environment(texts: Iterable[str]) -> Mapping[str, str]:
    return {name: value for name, _, value in (text.partition("=") for text in texts)}


def _mounts(edit: Object) -> list[Mount]:
    return [
        Mount(mount["hostPath"], mount["containerPath"], "ro" in (mount.get("options") or ()))
        for mount in edit.get("mounts") or ()
        if (mount.get("type") or "bind") in ("bind", "none")
    ]


def _nodes(edit: Object) -> list[Mount]:
    return [
        Mount(
            node.get("hostPath") or node["path"],
            node["path"],
            read_only="w" not in (node.get("permissions") or "rwm"),
            is_device=True,
        )
        for node in edit.get("deviceNodes") or ()
    ]
