"""The only editor of the user's kubeconfig files. It changes only the entries that it added.

Extensions, which kubectl preserves, record the origin of our entries and whether we created the
file. They are in the file because several clusters share it. Functions raise LifecycleError.
"""

from __future__ import annotations

import contextlib
import copy
import os
import re
import shlex
import time
from collections.abc import Iterator
from pathlib import Path

from actors import user_files
from cluster.lifecycle.directory import kubeconfig
from cluster.lifecycle.errors import AlreadyExists, LifecycleError
from cluster.machinery import config_edits, config_files
from cluster.machinery.meta import Object

LOCK_TIMEOUT_S = 10.0
_KINDS = ("cluster", "user", "context")
_ORIGIN, _CREATED = "raykube.dev/origin", "raykube.dev/created"
_CA = "certificate-authority-data"
_HEADER = {"apiVersion": "v1", "kind": "Config"}
_UNMARKED_SERVER = re.compile(r"https://127\.[1-9]\d+\.0\.(29|30):\d+")
"""Identifies the entries of releases that recorded no origin."""
_OTHER_FILE = "use another file with --kubeconfig FILE or KUBECONFIG"


def listed_paths() -> list[Path]:
    """Return the files that kubectl reads, in the order of their precedence."""
    listed = [part for part in os.environ.get("KUBECONFIG", "").split(os.pathsep) if part]
    return [Path(part).absolute() for part in listed] or [Path.home() / ".kube" / "config"]


def default_path() -> Path:
    """Return the file whose entries and current context override those of all other files."""
    return listed_paths()[0]


def check(path: Path, cluster_name: str) -> None:
    """Raise the error that `merge` would raise for a new cluster, without changing the file."""
    name = kubeconfig.context_name(cluster_name)
    with _reporting_errors(path):
        if not _is_stream(path):
            _check_name_is_free(path, _read(path)[1], name)
            _check_writable(path)
    if path == default_path():
        for shadowed in filter(os.path.isfile, listed_paths()[1:]):
            with contextlib.suppress(OSError, ValueError):  # We never write these files.
                _check_name_is_free(shadowed, kubeconfig.read(shadowed), name)


def merge(path: Path, own: Object, directory: str, *, select: bool = True) -> list[str]:
    """Add or update the entries of `own`, the kubeconfig in `directory`. Return warnings."""
    name, warnings = own["current-context"], []
    with _reporting_errors(path):
        if _is_stream(path):
            path.write_bytes(kubeconfig.encode(own))
            return []
    with _editing(path) as config:
        if not _has_cluster(config, own):
            _check_name_is_free(path, config, name)
            warnings = [*_warnings(path, config, name, directory)]
            _remove_entries(config, name)
        origin = {"host": os.uname().nodename, "directory": directory}
        for kind in ("cluster", "user"):
            _set_extension(_update_entry(config, own, kind), _ORIGIN, origin)
        if not _entry(config, "context", name):
            _update_entry(config, own, "context")
        if select or not config.get("current-context"):
            config["current-context"] = name
    return warnings


def update(path: Path, own: Object, *kinds: str) -> None:
    """Update the `cluster` or `user` entry, if the file still has this cluster."""
    if os.path.isfile(path):
        with _editing(path) as config:
            if _has_cluster(config, own):
                for kind in kinds:
                    _update_entry(config, own, kind)


def remove(path: Path, cluster_name: str, directory: str, ca: bytes) -> None:
    """Remove a cluster's entries, and the file if we created it and it holds nothing else."""
    if not os.path.isfile(path):
        return
    name = kubeconfig.context_name(cluster_name)
    with _editing(path) as config:
        entry = _entry(config, "cluster", name) or _entry(config, "user", name)
        if entry.get(_CA) and ca:
            is_ours = entry[_CA] == kubeconfig.embed(ca)
        else:
            is_ours = _local_directory(entry) == directory
        if not is_ours:
            return
        _remove_entries(config, name)
        if config.get("current-context") == name and not _entry(config, "context", name):
            config["current-context"] = _newest_raykube_context(config)


def _entry(config: Object, kind: str, name: str) -> Object:
    """Return the fields of a named cluster, user, context or extension, or {} without one."""
    entries = (each.get(kind) for each in config.get(f"{kind}s") or () if each.get("name") == name)
    return next(entries, None) or {}


def _set_entry(config: Object, kind: str, name: str, fields: Object) -> None:
    entries = config[f"{kind}s"] = config.get(f"{kind}s") or []
    for each in entries:
        if each.get("name") == name:
            each[kind] = fields
            return
    entries.append({"name": name, kind: fields})


def _set_extension(parent: Object, name: str, fields: Object) -> None:
    _set_entry(parent, "extension", name, fields)


def _update_entry(config: Object, own: Object, kind: str) -> Object:
    """Set our fields of an entry, keep the user's fields, and return all of them."""
    name = own["current-context"]
    ours = _entry(own, kind, name)
    # kubectl rejects an entry that has both `client-key` and `client-key-data`.
    kept = {k: v for k, v in _entry(config, kind, name).items() if f"{k}-data" not in ours}
    fields = kept | ours
    _set_entry(config, kind, name, fields)
    return fields


def _remove_entries(config: Object, name: str) -> None:
    is_context_ours = _entry(config, "context", name).get("cluster") == name
    for kind in _KINDS if is_context_ours else ("cluster", "user"):
        if entries := config.get(f"{kind}s"):
            config[f"{kind}s"] = [each for each in entries if each.get("name") != name]


def _has_cluster(config: Object, own: Object) -> bool:
    name = own["current-context"]
    return bool(_entry(config, "cluster", name).get(_CA) == _entry(own, "cluster", name)[_CA])


def _local_directory(entry: Object) -> str:
    """Return the directory of the cluster on this host for which we wrote an entry, or ""."""
    origin = _entry(entry, "extension", _ORIGIN)
    return str(origin.get("directory", "")) if origin.get("host") == os.uname().nodename else ""


def _check_name_is_free(path: Path, config: Object, name: str) -> None:
    """Raise AlreadyExists if entries of this name may be the only copy of some credentials."""
    cluster, user, context = (_entry(config, kind, name) for kind in _KINDS)
    is_unmarked = _UNMARKED_SERVER.fullmatch(str(cluster.get("server")))
    are_ours = is_unmarked or all(_local_directory(each) for each in (cluster, user) if each)
    if are_ours and (context.get("cluster") or name) == name:
        return
    kubectl = f"kubectl --kubeconfig {shlex.quote(str(path))} config"
    commands = [f"{kubectl} delete-{kind} {name}" for kind in _KINDS if _entry(config, kind, name)]
    raise AlreadyExists(
        f"{path} already has entries named {name} for another cluster",
        hint=f"choose another --name, {_OTHER_FILE}, or delete them: {'; '.join(commands)}",
    )


def _warnings(path: Path, config: Object, name: str, directory: str) -> Iterator[str]:
    other = _local_directory(_entry(config, "cluster", name))
    if other != directory and os.path.isdir(other):
        yield (
            f"the context {name} in {path} no longer refers to the cluster in {other}: "
            f"reach that cluster with --kubeconfig {other}/kubeconfig"
        )
    if path.exists() and path.stat().st_mode & 0o004:
        yield f"{path} is world-readable and has the administrator's key: run `chmod 600 {path}`"


def _newest_raykube_context(config: Object) -> str:
    """Never return another context: the next kubectl command could change a production cluster."""
    names = [str(each.get("name")) for each in config.get("contexts") or ()]
    prefix = kubeconfig.context_name("")
    return next((name for name in reversed(names) if name.startswith(prefix)), "")


@contextlib.contextmanager
def _editing(path: Path) -> Iterator[Object]:
    """Yield a file's content under kubectl's lock, and save the block's changes."""
    target = Path(os.path.realpath(path))
    with _reporting_errors(path):
        new_directories = user_files.make_directories(target.parent)
        with contextlib.ExitStack() as locks:
            # kubectl locks the name that it was given, which may be the link or its target.
            for name in sorted({path.parent.resolve() / path.name, target}):
                locks.enter_context(_locked(name))
            source, original = _read(path)
            config = copy.deepcopy(original)
            yield config
            if config == original:
                return
            _check_writable(path)
            if not original:
                config = _HEADER | config
            if not target.exists():
                created = {"file": str(target), "directories": new_directories}
                _set_extension(config, _CREATED, created)
            text = config_edits.updated(source, config)
            if not _is_disposable(target, config, text):
                user_files.write(path, text.encode())
                return
            target.unlink()
    with contextlib.suppress(OSError):  # The directory has other files by now.
        for parent in target.parents[: _entry(config, "extension", _CREATED).get("directories", 0)]:
            parent.rmdir()


def _is_disposable(target: Path, config: Object, text: str) -> bool:
    """Return whether we created this file, and it has no entry, setting, comment or document."""
    if _entry(config, "extension", _CREATED).get("file") != str(target):
        return False
    fields = {key for key, value in config.items() if value} - {*_HEADER, "extensions"}
    has_other_text = re.search(r"(^|\s)#|\n---", text)
    return not fields and len(config["extensions"]) == 1 and not has_other_text


def _read(path: Path) -> tuple[str, Object]:
    try:
        data = path.read_bytes()
    except FileNotFoundError:
        return "", {}
    return config_files.text(data, str(path)), kubeconfig.parse(data, path)


def _is_stream(path: Path) -> bool:
    """Return whether the path is like /dev/null or /dev/stdout, which must not be replaced."""
    return path.is_char_device() or path.is_fifo()


def _check_writable(path: Path) -> None:
    target = Path(os.path.realpath(path))
    existing = next(each for each in (target, *target.parents) if each.exists())
    # Root could write a read-only file, but its owner has asked that it stay unchanged.
    is_read_only = existing == target and not target.stat().st_mode & 0o222
    if is_read_only or not os.access(existing, os.W_OK):
        hint = f"make {existing} writable, or {_OTHER_FILE}"
        raise LifecycleError(f"{path} cannot be written", hint=hint)


@contextlib.contextmanager
def _reporting_errors(path: Path) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        text = f"{path} cannot be written: {error.strerror}"
        raise LifecycleError(text, hint=_OTHER_FILE) from error
    except ValueError as error:
        raise LifecycleError(str(error), hint=f"fix the file, or {_OTHER_FILE}") from error


@contextlib.contextmanager
def _locked(path: Path) -> Iterator[None]:
    """Lock a kubeconfig as kubectl does, by creating `FILE.lock`."""
    if path.parent.exists() and not os.access(path.parent, os.W_OK):
        yield  # kubectl cannot lock the file either, so it never writes it.
        return
    lock = path.with_name(path.name + ".lock")
    deadline_s = time.monotonic() + LOCK_TIMEOUT_S
    while True:
        # Deleting the last cluster in the file may have removed the directory meanwhile.
        user_files.make_directories(path.parent)
        with contextlib.suppress(FileExistsError):
            lock.touch(mode=0, exist_ok=False)
            break
        if time.monotonic() >= deadline_s:
            text = f"failed to lock {path}: {lock} still exists after {LOCK_TIMEOUT_S:.0f} s"
            hint = "if no other program is changing the kubeconfig, delete the lock file"
            raise LifecycleError(text, hint=hint)
        time.sleep(0.02)
    try:
        yield
    finally:
        lock.unlink(missing_ok=True)
