"""Writes the directory of executables that `KUBEBUILDER_ASSETS` names."""

from __future__ import annotations

import hashlib
import os
import shlex
import sys
from pathlib import Path

from actors import files, state_files, user_directories, user_files
from cluster.lifecycle.clients import programs

VARIABLES = {
    "etcd": "TEST_ASSET_ETCD",
    "kube-apiserver": "TEST_ASSET_KUBE_APISERVER",
    "kubectl": "TEST_ASSET_KUBECTL",
}
_HEADER = "#!/bin/sh\n# Written by `raykube envtest`.\n"
_ROOT = Path(__file__).resolve().parents[3]


def default_directory() -> Path:
    """Return a cache directory that no other installation of raykube uses."""
    installation = hashlib.sha256(f"{sys.executable}\0{_ROOT}".encode()).hexdigest()[:12]
    return user_directories.cache() / "envtest" / installation


def install(directory: Path) -> dict[str, Path]:
    """Write the executables, and return their paths by name.

    This is safe while other tests run them.

    Raises FileExistsError if the directory has an etcd or kube-apiserver that raykube did not
    write.
    """
    directory = directory.absolute()
    scripts = {name: _server_script(name) for name in ("etcd", "kube-apiserver")}
    for name in scripts:
        if _is_foreign(directory / name):
            raise FileExistsError(f"{directory / name} exists, and raykube did not write it")
    kubectl = directory / "kubectl"
    if not _is_foreign(kubectl):
        if installed := programs.find("kubectl"):
            scripts["kubectl"] = f'{_HEADER}exec {shlex.quote(str(installed))} "$@"\n'
        else:
            kubectl.unlink(missing_ok=True)
    user_files.make_directories(directory, mode=0o755)
    with files.locked(directory):
        for name, script in scripts.items():
            path, content = directory / name, os.fsencode(script)
            if not os.access(path, os.X_OK) or path.read_bytes() != content:
                state_files.write_durable(path, content)
                path.chmod(0o755)
    return {name: directory / name for name in VARIABLES if (directory / name).exists()}


def _server_script(name: str) -> str:
    python = shlex.quote(sys.executable)
    return (
        f'{_HEADER}export PYTHONPATH={shlex.quote(str(_ROOT))}${{PYTHONPATH:+:"$PYTHONPATH"}}\n'
        f'exec {python} -P -m {__package__} {name} "$PPID" "$@"\n'
    )


def _is_foreign(path: Path) -> bool:
    try:
        with path.open("rb") as file:
            return file.read(len(_HEADER)) != _HEADER.encode()
    except OSError:
        return os.path.lexists(path)
