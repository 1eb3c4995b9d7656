"""Migrates running containers from releases that predate OCI bundles, so that exec works.

The shim of such a container is inside its PID namespace, and the shim's first child is the
container's program. Its `spec.json` describes the whole container.
"""

from __future__ import annotations

import os
from functools import partial

from actors import state_files
from cluster.engine.executors import bundle, users
from cluster.engine.executors.bundle import Json
from cluster.engine.system import capabilities, linux, paths, seccomp


def migrate(folder: str) -> None:
    """Write `init.json` and the part of `config.json` that exec reads. Raises OSError."""
    if os.path.exists(os.path.join(folder, "init.json")):
        return
    old, shim = bundle.read(folder, "spec.json"), bundle.read(folder, "process.json")
    if "command" not in old:
        return
    children = linux.children(shim["pid"])
    if not children or linux.start_ticks(shim["pid"]) != shim["start_ticks"]:
        raise ProcessLookupError("the container is not running")
    user = _user(folder, old)
    namespaces: Json = {"namespaces": []}
    if old.get("first_user") or old["isolation"] == "user":
        first, size = old.get("first_user") or 0, 65_536 if old.get("first_user") else 1
        mapping = {"containerID": 0 if first else user["uid"], "hostID": first, "size": size}
        namespaces = {"namespaces": [{"type": "user"}], "uidMappings": [mapping]}
    annotations = {bundle.SECCOMP_PROGRAM: old.get("seccomp_program", "")}
    if old.get("seccomp") == "RuntimeDefault":
        program = seccomp.packed(seccomp.default_filter(old["capabilities"]))
        annotations[bundle.SECCOMP_PROGRAM] = program.hex()
    config = {"process": _process(folder, old, user), "linux": namespaces}
    init = {"pid": children[0], "start_ticks": linux.start_ticks(children[0])}
    state_files.write_disposable_json(
        os.path.join(folder, "config.json"), config | {"annotations": annotations}
    )
    state_files.write_disposable_json(os.path.join(folder, "init.json"), init)


def _user(folder: str, old: Json) -> Json:
    """Return the user of a container from an older release.

    The recorded user is preferred, because a volume may have replaced the image's /etc/passwd.
    """
    try:
        found = bundle.read(folder, "user.json")
        uid, gid, groups = found["uid"], found["gid"], found["groups"]
    except FileNotFoundError:
        uid, gid, groups = old["uid"] or 0, old["gid"] or 0, []
        if old.get("root"):
            with paths.directory(old["root"]) as root:
                strict = bool(old.get("strict_groups"))
                given = old["user"], old["uid"], old["gid"]
                read = partial(paths.read_text, root)
                uid, gid, groups = users.resolve(read, *given, strict_groups=strict)
        groups = [gid, *groups, *old["groups"]]
    return {"uid": uid, "gid": gid, "additionalGids": groups}


def _process(folder: str, old: Json, user: Json) -> Json:
    cwd = old["cwd"] or "/"
    if old["isolation"] == "plain" and not os.path.isdir(old["cwd"]):
        cwd = os.path.join(folder, "cwd")
    return {
        "user": user,
        "env": [f"{name}={value}" for name, value in old["env"].items()],
        "cwd": cwd,
        "capabilities": {"bounding": sorted(capabilities.available() & set(old["capabilities"]))},
        "rlimits": [],
        "noNewPrivileges": old["no_new_privileges"],
        "oomScoreAdj": old.get("oom_score_adj", 0),
        "apparmorProfile": old.get("app_armor", ""),
    }
