"""A fault that injects delays, errors and corrupt data into a container's I/O on one volume."""

from __future__ import annotations

import asyncio
import errno
import hashlib
import os
import re
import threading

from actors.errors import ActorError
from actors.injection import Injection
from cluster.engine.executors.bundle import Json
from cluster.engine.system import paths
from cluster.kubelet.faults.helpers import io_rules, open_files
from cluster.kubelet.faults.lasting import Plan
from cluster.kubelet.faults.settings import number
from cluster.kubelet.faults.targets import TargetContainer
from cluster.kubelet.volumes import prepared
from cluster.machinery.meta import Object

_DELAY_MAX_S = 86400
_OCCURRENCES_MAX = 10_000


async def plan(target: TargetContainer, injection: Injection) -> Plan | None:
    volume_path = normal(injection.settings.get("volume_path") or "")
    settings = _settings(injection, volume_path)
    if (mount := mounts(target.spec).get(volume_path)) is None:
        selected = [mounts(target.pod.spec(each.name)) for each in target.pod.running()]
        if not injection.settings.get("containers") and any(volume_path in m for m in selected):
            return None
        known = ", ".join(mounts(target.spec)) or "none"
        raise ActorError(f"{volume_path} is not a volume's mountPath in {target}; it has: {known}")
    if mount.get("mountPropagation") == "Bidirectional":
        text = f"a fault on {volume_path} in {target} would propagate to the host"
        raise ActorError(f"{text}; choose a volume without `mountPropagation: Bidirectional`")
    node, runner = target.pod.node, target.pod.runner
    variant = "-" + hashlib.sha256(volume_path.encode()).hexdigest()[:8]
    if directory := node.volumes.prepared_directory(runner.uid, mount["name"]):
        if not await asyncio.to_thread(prepared.is_served, directory):
            text = f"the file server of {volume_path} in {target} has exited"
            raise ActorError(f"{text}; delete the pod, so that it is replaced")
        settings["sub_path"] = await asyncio.to_thread(_sub_path, target.pid, volume_path)
        return Plan("io_remote", settings, {"directory": directory}, variant)
    target.require_mount_namespace()
    if missing := await asyncio.to_thread(prepared.missing_requirement):
        raise ActorError(f"I/O faults on node {node.name} need {missing}")
    await asyncio.to_thread(_check_directory, target, volume_path)
    record = {"volume_path": volume_path, "subtype": f"raykube{variant}"}
    return Plan("io_mount", settings, record, variant)


def _sub_path(pid: int, volume_path: str) -> str:
    """Return the directory of a prepared volume that a container has mounted; "" for all of it."""
    with open(f"/proc/{pid}/mountinfo", encoding="utf-8", errors="surrogateescape") as file:
        rows = [[*map(open_files.unescape, line.split(" ")[3:5])] for line in file]
    return next((root.rstrip("/") for root, point in reversed(rows) if point == volume_path), "")


def normal(path: str) -> str:
    return os.path.normpath("/" + path.lstrip("/"))


def mounts(container: Object) -> dict[str, Object]:
    return {normal(mount["mountPath"]): mount for mount in container.get("volumeMounts") or ()}


def _settings(injection: Injection, volume_path: str) -> Json:
    given = injection.settings
    methods = _methods([name.lower() for name in given.get("methods") or ()])
    effects = {
        "delay_s": number(injection, "delay_s", 0, _DELAY_MAX_S),
        "errno": int(number(injection, "errno", 0, max(errno.errorcode))),
        "attributes": _attributes(given.get("attributes") or {}),
        "mistake": _mistake(given["mistake"], methods) if given.get("mistake") else None,
    }
    if not any(effects.values()) and given.get("free_bytes") is None:
        text = "set a delay, errno, freeSpace, attributes or mistake"
        raise ActorError(f"the I/O fault has no effect; {text}")
    path, share = (
        checked_glob(given.get("path") or "", volume_path),
        number(injection, "share", 1e-6, 1, 1),
    )
    return effects | {
        "path": path, "methods": methods, "share": share, "free_bytes": given.get("free_bytes"),
        "volume_path": volume_path, "sub_path": "", "kubelet_thread": threading.get_native_id(),
    }  # fmt: skip


def _methods(names: list[str]) -> list[str]:
    usable = [name for name in names if name not in io_rules.INEFFECTIVE_METHODS]
    if wrong := set(usable or names) - io_rules.METHODS:
        text = f"faults cannot be injected into the I/O method {', '.join(sorted(wrong))}"
        raise ActorError(f"{text}; use {', '.join(sorted(io_rules.METHODS))}")
    return usable


def checked_glob(glob: str, volume_path: str) -> str:
    literal = re.split(r"[*?[]", glob)[0]
    is_above = literal != glob and volume_path.startswith(literal)
    if glob and not is_above and not f"{literal}/".startswith(f"{volume_path}/"):
        text = f"the path {glob} matches nothing in the volume {volume_path}"
        raise ActorError(f"{text}; use a full path, such as {volume_path}/**/*")
    try:
        io_rules.compile_glob(glob)
    except re.error as error:
        raise ActorError(f"the path {glob} is not a valid glob: {error.msg}") from None
    return glob


def _attributes(attributes: Json) -> Json:
    for name, value in attributes.items():
        if name == "kind":
            is_valid = isinstance(value, str) and value in io_rules.KINDS
        elif name in io_rules.TIMES:
            parts = value.items() if isinstance(value, dict) else [("", None)]
            is_valid = all(key in ("sec", "nsec") and isinstance(n, int) for key, n in parts)
        else:
            is_valid = name in (*io_rules.NUMBERS, "perm") and isinstance(value, int) and value >= 0
        if not is_valid:
            raise ActorError(
                f"invalid file attribute {name}: {value!r}; expected a number for perm, "
                f"{', '.join(io_rules.NUMBERS)}, {{sec, nsec}} for {', '.join(io_rules.TIMES)}, "
                f"or one of {', '.join(io_rules.KINDS)} for kind"
            )
    return attributes


def _mistake(mistake: Json, methods: list[str]) -> Json:
    if methods and not {"read", "write"} & set(methods):
        raise ActorError("a mistake changes only read and write; add one of them to the methods")
    found: Json = {"filling": "zero", "max_occurrences": 1, "max_length": 1} | mistake
    is_in_range = 1 <= found["max_occurrences"] <= _OCCURRENCES_MAX and found["max_length"] >= 1
    if found["filling"] not in ("zero", "random") or not is_in_range:
        raise ActorError(
            f"invalid mistake {mistake}; expected the filling zero or random, 1 to "
            f"{_OCCURRENCES_MAX} occurrences and a length of at least 1"
        )
    return found


def _check_directory(target: TargetContainer, volume_path: str) -> None:
    """Check that the volume's mount point in the container is a directory.

    Only the parent directory is opened, because an active fault may delay or fail operations on the
    volume itself.
    """
    parent, name = os.path.split(volume_path)
    with (
        paths.directory(f"/proc/{target.pid}/root") as root,
        paths.resolve(root, parent) as found,
        os.scandir(f"/proc/self/fd/{found.descriptor}") as entries,
    ):
        is_file = any(e.name == name and e.is_file(follow_symlinks=False) for e in entries)
    if is_file:
        raise ActorError(f"{volume_path} in {target} is a single file; choose a directory volume")
