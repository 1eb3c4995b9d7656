"""Images with the real programs of some charts, from Debian's, PyPI's and npm's packages.

The large layers are built once, and kept in the user's cache directory.
"""

from __future__ import annotations

import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

import image_archives
from server_images import PATH, Layer

from actors import files, user_directories

_PLATFORM_PACKAGES = "python3-venv,nodejs,iptables,tini,passwd"
_PLATFORM_SETUP = """
export TMPDIR=/tmp
chroot "$1" useradd --create-home --uid 1000 jovyan
chroot "$1" python3 -m venv /opt/venv
packages="jupyterhub~=5.0 jupyterhub-kubespawner~=7.0 jupyterhub-idle-culler pycurl
    jupyter-server ipykernel distributed kubernetes ansible-core"
# Only the host's pip is configured for this network.
"$HOST_PYTHON" -m pip download --quiet --python-version 3.13 --only-binary :all: \
    --dest "$1/wheels" $packages ansible
chroot "$1" /opt/venv/bin/pip --isolated install --quiet --no-index --find-links /wheels $packages
chroot "$1" python3 -c '
import glob, zipfile
wheel = zipfile.ZipFile(*glob.glob("/wheels/ansible-*.whl"))
names = [name for name in wheel.namelist() if "_collections/kubernetes/core/" in name]
wheel.extractall("/usr/share/ansible/collections", names)'
rm -r "$1/wheels"
npm install --silent --global --ignore-scripts --prefix "$1/usr/local" configurable-http-proxy@5
"""
_SYSLOG_PACKAGES = "syslog-ng-core,syslog-ng-scl,syslog-ng-mod-python,python3-kubernetes"
_CLEANUP = 'rm -r "$1/usr/share/doc" "$1/usr/share/locale"'


def platform(path: Path, tags: Sequence[str]) -> Path:
    """Write an image with JupyterHub, its proxy, a notebook server, Dask and Ansible."""
    return image_archives.archive(
        path,
        tags,
        [_debian_layer(_PLATFORM_PACKAGES, _PLATFORM_SETUP)],
        Env=[PATH.replace("=", "=/opt/venv/bin:"), "LANG=C.UTF-8"],
        Entrypoint=["tini", "--"],
        Cmd=["jupyterhub-singleuser"],
        User="1000",
        WorkingDir="/home/jovyan",
    )


def syslog_ng(path: Path, tags: Sequence[str]) -> Path:
    layers = [_debian_layer(_SYSLOG_PACKAGES)]
    entry_point = ["syslog-ng", "--foreground", "--stderr", "--no-caps"]
    return image_archives.archive(path, tags, layers, Env=[PATH], Entrypoint=entry_point)


def scheduler(path: Path, tags: Sequence[str]) -> Path:
    """Write an image with the kube-scheduler from PATH."""
    layer = Layer()
    layer.program(shutil.which("kube-scheduler") or "", "/usr/local/bin/kube-scheduler")
    return image_archives.archive(path, tags, [layer.packed()])


def _debian_layer(packages: str, setup: str = "") -> bytes:
    """Return a Debian root file system. The script `setup` gets its directory as $1."""
    script = f"set -e\n{setup}\n{_CLEANUP}"
    key = hashlib.sha256((packages + script).encode()).hexdigest()[:12]
    path = user_directories.cache() / "chart-images" / f"{key}.tar"
    path.parent.mkdir(parents=True, exist_ok=True)
    with files.locked(path.parent), tempfile.TemporaryDirectory(dir=path.parent) as work:
        if not path.exists():
            options = ["--variant=apt", f"--include={packages}", f"--customize-hook={script}"]
            command = ["unshare", "--mount", "mmdebstrap", "--quiet", *options, "trixie"]
            if network := os.environ.get("OUTER_NETWORK"):  # A worker cannot reach the mirror.
                command = ["nsenter", f"--net={network}", *command]
            environment = os.environ | {"HOST_PYTHON": sys.executable}
            subprocess.run([*command, f"{work}/layer.tar"], env=environment, check=True)
            Path(work, "layer.tar").rename(path)
    return path.read_bytes()
