"""NFS mounts with timeouts.

If a server is unreachable, any process that accesses its files blocks indefinitely. This module
therefore accesses NFS files only from subprocesses, which can be killed. Errors are raised as
OSError.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
from collections.abc import Sequence

from actors.tasks import wait_for

MOUNT_S = 30.0
_ANSWER_S = 5.0
_DEATH_S = 1.0


async def mount(server: str, path: str, target: str, options: Sequence[str] = ()) -> None:
    """Make a single attempt to mount an NFS export.

    The caller is responsible for retries. By default, mount.nfs would keep retrying for two
    minutes.
    """
    host = f"[{server}]" if ":" in server else server
    given = ",".join(["retry=0", *options])
    await run("mount", "-t", "nfs", "-o", given, f"{host}:{path}", target, timeout_s=MOUNT_S)


async def unmount(target: str) -> None:
    """Unmount lazily, which works even if the server is unreachable."""
    command = ("umount", "--lazy", "--internal-only", "--no-canonicalize", target)
    await run(*command, timeout_s=_ANSWER_S)


async def measure(path: str) -> tuple[int, int, int]:
    """Return the size, available and used bytes. Raises TimeoutError if the server is down."""
    told = await run("stat", "--file-system", "--format=%S %b %a %f", path, timeout_s=_ANSWER_S)
    block, size, available, free = map(int, told.split())
    return block * size, block * available, block * (size - free)


async def run(*command: str, timeout_s: float) -> str:
    """Run a command and return its output. On timeout, its process group is killed."""
    path = os.pathsep.join([os.environ.get("PATH", os.defpath), "/usr/sbin", "/sbin"])
    process = await asyncio.create_subprocess_exec(
        *command,
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
        env={**os.environ, "PATH": path, "LC_ALL": "C"},
        start_new_session=True,
    )
    try:
        out, err = await wait_for(process.communicate(), timeout_s)
    except TimeoutError:
        text = f"{command[0]}: the server did not respond within {timeout_s:.0f} s"
        raise TimeoutError(text) from None
    finally:
        await _end(process)
    if process.returncode != 0:
        said = (err or out).decode(errors="replace").strip()
        raise OSError(said or f"{command[0]}: exit code {process.returncode}")
    return out.decode(errors="replace").strip()


async def _end(process: asyncio.subprocess.Process) -> None:
    """Kill a subprocess's process group.

    A process that is blocked in the kernel exits only when the NFS server becomes reachable again.
    """
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        with contextlib.suppress(TimeoutError):
            await wait_for(process.wait(), _DEATH_S)
