"""Prepares containers for proot, which runs images on hosts that forbid namespaces.

Without overlayfs, each container gets a copy of its image. All calls block.
"""

from __future__ import annotations

import contextlib
import os
import re
import select
import shutil
import subprocess
from collections.abc import Iterator, Sequence

from cluster.kubelet.runtimes import pod_directories, proot_loader, root_copies
from cluster.kubelet.runtimes.base import ContainerSpec, Mount
from cluster.kubelet.runtimes.helpers import filesystem, linux, paths, rootfs
from cluster.kubelet.runtimes.helpers.bundle import ROOTFS, Json

_PROBE_TIMEOUT_S = 20.0
_SETPRIV = """#!/bin/sh
# Written by raykube. setpriv changes the user before the group, which proot refuses.
user= group= reset= real=/dev/.setpriv
while [ $# -gt 0 ]; do
    case $1 in
    -d | --dump | -h | --help | -V | --version | --list-caps) exec $real "$@" ;;
    --*uid=*) user="$user $1" ;;
    --*uid) user="$user $1=$2"; shift ;;
    --*gid=*) group="$group $1" ;;
    --*gid) group="$group $1=$2"; shift ;;
    --reset-env) reset=$1 ;;
    --*=* | --*-groups | --nnp | --no-new-privs) ;;
    --) shift; break ;;
    --*) shift ;;
    *) break ;;
    esac
    shift
done
exec $real $group --keep-groups -- $real $user $reset -- "$@"
"""


def why_not() -> str:
    """Return the reason why proot cannot run containers here, or ""."""
    try:
        _read_loader()
    except OSError as error:
        return str(error)
    return ""


def set_up(data_dir: str) -> Json:
    """Return the paths of proot and its loader. Raises OSError with the text of `why_not`.

    By default, each proot process writes the loader to /tmp, and leaves it there when killed.
    """
    path, loader = os.path.join(data_dir, "proot-loader"), _read_loader()
    with open(f"{path}.new", "wb") as file:
        file.write(loader)
    os.chmod(file.name, 0o700)
    os.replace(file.name, path)
    program = os.path.abspath(shutil.which("proot") or "")
    return {"program": program, "loader": path, "is_old": _is_old()}


def _is_old() -> bool:
    version = subprocess.run(["proot", "--version"], capture_output=True).stdout
    return bool(re.search(rb"[ v]5\.[01]\.", version))


def _read_loader() -> bytes:
    """Run a shell under proot, and return the program with which proot has loaded the shell."""
    if not shutil.which("proot"):
        raise OSError("proot is not installed: run `raykube install-helpers`")
    with subprocess.Popen(
        ["proot", "/bin/sh", "-c", "echo $$; read line"],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        stderr=subprocess.PIPE,
        cwd="/",
        env={**os.environ, "PROOT_NO_SECCOMP": "1"},
    ) as process:
        assert process.stdout is not None
        if not select.select([process.stdout], [], [], _PROBE_TIMEOUT_S)[0]:
            process.kill()
            raise OSError(f"proot did not start a shell within {_PROBE_TIMEOUT_S:.0f} s")
        if (pid := process.stdout.readline().strip()).isdigit():
            with open(f"/proc/{int(pid)}/exe", "rb") as file:
                return proot_loader.with_native_heap(file.read()) if _is_old() else file.read()
        cause = process.communicate()[1].decode(errors="replace").partition("\n")[0]
    raise OSError(f"proot failed ({cause}): allow ptrace, and writing and executing files in /tmp")


def create_root(
    folder: str, pod_folder: str, spec: ContainerSpec, record: Json, image_volumes: Sequence[str]
) -> Json:
    """Create a container's root, and return it with the bindings for proot. Raises OSError."""
    if spec.app_armor.name and not spec.privileged:
        raise OSError("AppArmor profiles do not work under proot: remove `appArmorProfile`")
    root = pod_directories.create_short(pod_folder)
    os.symlink(root, os.path.join(folder, ROOTFS))
    mounts = [*_system_mounts(spec, pod_folder), *spec.mounts]
    if system := record.get("system"):
        rootfs.create_skeleton(root, system)
        mounts[:0] = [
            Mount(each, each, read_only=True) for each in filter(os.path.exists, system["mounts"])
        ]
    else:
        root_copies.create(folder, record["layers"])
    with paths.directory(root) as descriptor:
        _create_device_links(descriptor)
        _wrap_setpriv(descriptor)
        bindings = {_create_mount_point(descriptor, each): each for each in mounts}
        writable = [
            root + _create_mount_point(descriptor, Mount(root, each)) for each in image_volumes
        ]
    writable += [each.source for each in bindings.values() if not each.read_only]
    return {
        "root": root,
        "bindings": {target: mount.source for target, mount in bindings.items()},
        "writable": writable if spec.read_only_root else [root, *writable],
    }


def _system_mounts(spec: ContainerSpec, pod_folder: str) -> Iterator[Mount]:
    devices = [f"/dev/{name}" for name in (*filesystem.DEVICES, "pts", "ptmx")]
    for path in filter(os.path.exists, ["/proc", "/sys", *devices]):
        yield Mount(path, path, read_only=path == "/sys")
    on_host = spec.sandbox is not None and spec.sandbox.host_ipc
    yield Mount("/dev/shm" if on_host else pod_directories.shared_memory(pod_folder), "/dev/shm")


def _create_device_links(root: int) -> None:
    with paths.resolve(root, "/dev", "directory") as dev:
        if dev.path != "/dev":
            raise OSError("the image's /dev must be a directory, not a link")
        for name in filesystem.LINKS.keys() - {"ptmx"}:
            with contextlib.suppress(FileNotFoundError):
                os.unlink(name, dir_fd=dev.descriptor)
            os.symlink(filesystem.LINKS[name], name, dir_fd=dev.descriptor)


def _wrap_setpriv(root: int) -> None:
    """Replace util-linux's setpriv, with which many official images drop their privileges."""
    top = linux.path_of(root)
    for path in ("/usr/bin/setpriv", "/bin/setpriv"):
        with contextlib.suppress(FileNotFoundError), paths.resolve(root, path) as program:
            # BusyBox has an applet of this name, which cannot change users.
            is_alone = os.fstat(program.descriptor).st_nlink == 1
            if is_alone and program.path.endswith("/setpriv"):
                os.rename(top + program.path, f"{top}/dev/.setpriv")
                with open(top + program.path, "x", encoding="utf-8") as file:
                    file.write(_SETPRIV)
                    os.fchmod(file.fileno(), 0o755)
                return


def _create_mount_point(root: int, mount: Mount) -> str:
    """Create a mount point in the container's root, and return its path without links."""
    if ":" in mount.source or not os.path.exists(mount.source):
        cause = "proot cannot bind a path with a colon" if ":" in mount.source else "no such file"
        raise OSError(f'error mounting "{mount.source}" to rootfs at "{mount.target}": {cause}')
    kind: paths.Create = "directory" if os.path.isdir(mount.source) else "file"
    with paths.resolve(root, mount.target, kind) as target:
        return target.path
