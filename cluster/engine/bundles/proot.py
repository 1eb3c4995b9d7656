"""Sets up proot, the alternative to `engine.tracing` without namespaces. All calls block."""

from __future__ import annotations

import contextlib
import os
import re
import select
import shutil
import subprocess

from cluster.engine.bundles import proot_loader
from cluster.engine.executors.bundle import Json
from cluster.engine.system import linux, paths
from cluster.engine.tracing import availability

NAME = "proot"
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


def is_needed() -> bool:
    """Whether the built-in tracer cannot run here."""
    return bool(availability.why_not())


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


def adapt_root(root: Json) -> None:
    """Prepare the result of `traced_root.create` for proot. Raises OSError."""
    for target, source in root["bindings"].items():
        if ":" in source:
            cause = "proot cannot bind a path with a colon"
            raise OSError(f'error mounting "{source}" to rootfs at "{target}": {cause}')
    with paths.directory(root["root"]) as descriptor:
        _wrap_setpriv(descriptor)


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
