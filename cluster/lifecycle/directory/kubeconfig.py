"""Builds kubeconfig files, and merges a cluster's context without changing other entries."""

from __future__ import annotations

import base64
import contextlib
import os
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from cluster.lifecycle.errors import LifecycleError
from cluster.machinery import config_files
from cluster.machinery.codec import yaml_codec
from cluster.pki import KeyPair

LOCK_TIMEOUT_S = 10.0


def context_name(cluster: str) -> str:
    return f"raykube-{cluster}"


def default_path() -> Path:
    """Return the first file in $KUBECONFIG, or `~/.kube/config`, as kubectl does."""
    listed = [part for part in os.environ.get("KUBECONFIG", "").split(os.pathsep) if part]
    return Path(listed[0]) if listed else Path.home() / ".kube" / "config"


def build(cluster: str, server: str, authority: bytes, admin: KeyPair) -> dict[str, Any]:
    """Build a kubeconfig for the cluster's administrator, with embedded credentials."""
    name = context_name(cluster)
    return {
        "apiVersion": "v1",
        "kind": "Config",
        "clusters": [
            {
                "name": name,
                "cluster": {"server": server, "certificate-authority-data": _encode(authority)},
            }
        ],
        "users": [
            {
                "name": name,
                "user": {
                    "client-certificate-data": _encode(admin.certificate),
                    "client-key-data": _encode(admin.key),
                },
            }
        ],
        "contexts": [{"name": name, "context": {"cluster": name, "user": name}}],
        "current-context": name,
    }


def read(path: Path) -> dict[str, Any]:
    """Read a kubeconfig file. Raises OSError or ValueError."""
    fields: config_files.Fields = {"clusters": [{}], "users": [{}], "contexts": [{}]}
    return config_files.parse(path.read_bytes(), str(path), fields, lenient=True)


def certificate_of(path: Path) -> bytes:
    """Return the administrator's certificate from a kubeconfig that `build` created."""
    config = read(path)
    return base64.b64decode(config["users"][0]["user"]["client-certificate-data"])


def server_of(path: Path) -> str:
    """Return the API server URL from a kubeconfig that `build` created."""
    config = read(path)
    return str(config["clusters"][0]["cluster"]["server"])


def _encode(data: bytes) -> str:
    return base64.b64encode(data).decode()


def merge(path: Path, config: dict[str, Any]) -> None:
    """Add the config's entries to the file and make its context the current one."""
    with _locked(path):
        existing = _read(path)
        for section in ("clusters", "users", "contexts"):
            replaced = {entry["name"] for entry in config[section]}
            kept = [entry for entry in existing.get(section) or [] if entry["name"] not in replaced]
            existing[section] = kept + config[section]
        existing["current-context"] = config["current-context"]
        write(path, existing)


def replace_user(path: Path, config: dict[str, Any]) -> None:
    """Update the administrator's credentials, if the file still has this cluster with its CA."""
    (cluster,), (user,) = config["clusters"], config["users"]
    field = "certificate-authority-data"
    with _locked(path):
        existing = _read(path)
        listed = {
            each["name"]: each.get("cluster") or {} for each in existing.get("clusters") or ()
        }
        if listed.get(cluster["name"], {}).get(field) == cluster["cluster"][field]:
            others = [each for each in existing.get("users") or () if each["name"] != user["name"]]
            write(path, existing | {"users": [*others, user]})


def remove(path: Path, cluster: str) -> None:
    """Remove the cluster's entries, and delete the file if it is then empty."""
    if not path.exists():
        return
    name = context_name(cluster)
    with _locked(path):
        existing = _read(path)
        for section in ("clusters", "users", "contexts"):
            entries = existing.get(section) or []
            existing[section] = [entry for entry in entries if entry["name"] != name]
        if existing.get("current-context") == name:
            existing["current-context"] = _another(existing["contexts"])
        if any(existing[section] for section in ("clusters", "users", "contexts")):
            write(path, existing)
        else:
            path.unlink(missing_ok=True)


def _another(contexts: list[dict[str, Any]]) -> str:
    """Return the newest remaining raykube context, which the user most likely needs next."""
    names = [entry["name"] for entry in contexts if entry["name"].startswith(context_name(""))]
    return str(names[-1]) if names else ""


def check(path: Path) -> None:
    """Raise LifecycleError if the file is not writable. Called before the cluster starts."""
    folder = next(each for each in path.absolute().parents if each.exists())
    if not os.access(path if path.exists() else folder, os.W_OK):
        hint = "use --kubeconfig FILE, or set KUBECONFIG"
        raise LifecycleError(f"{path} cannot be written", hint=hint)


def write(path: Path, config: dict[str, Any]) -> None:
    """Write one file atomically, readable by its owner only."""
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_name(f".{path.name}.{os.getpid()}")
    temporary.touch(mode=0o600)
    temporary.write_text(dump(config))
    temporary.replace(path)


def dump(config: dict[str, Any]) -> str:
    return yaml_codec.encode(config, sort_keys=False).decode()


@contextlib.contextmanager
def _locked(path: Path) -> Iterator[None]:
    """Lock a kubeconfig as kubectl does, by creating `FILE.lock`.

    Raises LifecycleError on timeout.
    """
    path.parent.mkdir(parents=True, exist_ok=True)
    lock = path.with_name(path.name + ".lock")
    deadline_s = time.monotonic() + LOCK_TIMEOUT_S
    while True:
        try:
            lock.touch(mode=0, exist_ok=False)
            break
        except FileExistsError:
            if time.monotonic() >= deadline_s:
                text = f"failed to lock {path}: {lock} still exists after {LOCK_TIMEOUT_S:.0f} s"
                hint = "if no other program is changing the kubeconfig, delete the lock file"
                raise LifecycleError(text, hint=hint) from None
            time.sleep(0.02)
    try:
        yield
    finally:
        lock.unlink(missing_ok=True)


def _read(path: Path) -> dict[str, Any]:
    if not path.exists():
        return {"apiVersion": "v1", "kind": "Config", "preferences": {}}
    try:
        return read(path)
    except ValueError as error:
        raise LifecycleError(str(error), hint="fix the file, or use --kubeconfig FILE") from error
