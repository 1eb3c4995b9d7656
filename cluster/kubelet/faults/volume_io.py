"""A fault that injects delays, errors and corrupt data into a container's I/O on one volume."""

from __future__ import annotations

import asyncio
import ctypes.util
import errno
import hashlib
import importlib.util
import os
import re

from actors.errors import ActorError
from actors.injection import Injection
from cluster.kubelet.faults.helpers import io_rules
from cluster.kubelet.faults.lasting import Plan
from cluster.kubelet.faults.settings import number
from cluster.kubelet.faults.targets import TargetContainer
from cluster.kubelet.runtimes import isolation
from cluster.kubelet.runtimes.helpers import paths
from cluster.kubelet.runtimes.helpers.bundle import Json
from cluster.machinery.meta import Object

_DELAY_MAX_S = 86400
_OCCURRENCES_MAX = 10_000


async def plan(target: TargetContainer, injection: Injection) -> Plan | None:
    volume_path = _normal(injection.settings.get("volume_path") or "")
    settings = _settings(injection, volume_path)
    if (mount := _mounts(target.spec).get(volume_path)) is None:
        selected = [_mounts(target.pod.spec(each.name)) for each in target.pod.running()]
        if not injection.settings.get("containers") and any(volume_path in m for m in selected):
            return None
        known = ", ".join(_mounts(target.spec)) or "none"
        raise ActorError(f"{volume_path} is not a volume's mountPath in {target}; it has: {known}")
    if mount.get("mountPropagation") == "Bidirectional":
        text = f"a fault on {volume_path} in {target} would propagate to the host"
        raise ActorError(f"{text}; choose a volume without `mountPropagation: Bidirectional`")
    target.require_mount_namespace()
    await asyncio.to_thread(_check_host, target.pod.node.name)
    await asyncio.to_thread(_check_directory, target, volume_path)
    variant = "-" + hashlib.sha256(volume_path.encode()).hexdigest()[:8]
    record = {"volume_path": volume_path, "subtype": f"raykube{variant}"}
    return Plan("io_mount", settings, record, variant)


def _normal(path: str) -> str:
    return os.path.normpath("/" + path.lstrip("/"))


def _mounts(container: Object) -> dict[str, Object]:
    return {_normal(mount["mountPath"]): mount for mount in container.get("volumeMounts") or ()}


def _settings(injection: Injection, volume_path: str) -> Json:
    given = injection.settings
    methods = _methods([name.lower() for name in given.get("methods") or ()])
    effects = {
        "delay_s": number(injection, "delay_s", 0, _DELAY_MAX_S),
        "errno": int(number(injection, "errno", 0, max(errno.errorcode))),
        "attributes": _attributes(given.get("attributes") or {}),
        "mistake": _mistake(given["mistake"], methods) if given.get("mistake") else None,
    }
    if not any(effects.values()):
        raise ActorError("the I/O fault has no effect; set a delay, errno, attributes or mistake")
    path, share = (
        _glob(given.get("path") or "", volume_path),
        number(injection, "share", 1e-6, 1, 1),
    )
    return effects | {"path": path, "methods": methods, "share": share}


def _methods(names: list[str]) -> list[str]:
    usable = [name for name in names if name not in io_rules.INEFFECTIVE_METHODS]
    if wrong := set(usable or names) - io_rules.METHODS:
        text = f"faults cannot be injected into the I/O method {', '.join(sorted(wrong))}"
        raise ActorError(f"{text}; use {', '.join(sorted(io_rules.METHODS))}")
    return usable


def _glob(glob: str, volume_path: str) -> str:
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


def _check_host(node: str) -> None:
    if importlib.util.find_spec("mfusepy") is None:
        missing = "the Python package mfusepy: run `pip install 'raykube[io-faults]'`"
    elif not ctypes.util.find_library("fuse3"):
        missing = "libfuse 3: install it (Debian: libfuse3-3)"
    elif isolation.kernel_version() < (5, 12):
        missing = "Linux 5.12 or later: upgrade the kernel"
    else:
        try:
            os.close(os.open("/dev/fuse", os.O_RDWR))
            return
        except OSError as error:
            missing = f"/dev/fuse ({error.strerror}): load the module fuse and allow access to it"
    raise ActorError(f"I/O faults on node {node} need {missing}")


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
