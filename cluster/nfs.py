"""NFS mounts of this machine, bounded in time.

A server that is away holds up whoever touches its files, for good. So nothing here touches them
itself: processes of their own do, which can be killed. Errors are OSError.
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
    """Once, without mount.nfs's own tries over two minutes: who wants it tries again."""
    host = f"[{server}]" if ":" in server else server
    given = ",".join(["retry=0", *options])
    await run("mount", "-t", "nfs", "-o", given, f"{host}:{path}", target, timeout_s=MOUNT_S)


async def unmount(target: str) -> None:
    """From the tree at once, whether the server answers or not; it ends with its last user."""
    command = ("umount", "--lazy", "--internal-only", "--no-canonicalize", target)
    await run(*command, timeout_s=_ANSWER_S)


async def measure(path: str) -> tuple[int, int, int]:
    """Bytes of the file system: size, available, used. TimeoutError if the server is away."""
    told = await run("stat", "--file-system", "--format=%S %b %a %f", path, timeout_s=_ANSWER_S)
    block, size, available, free = map(int, told.split())
    return block * size, block * available, block * (size - free)


async def run(*command: str, timeout_s: float) -> str:
    """What it prints. It is killed when its time is over, with all that it has started."""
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
        text = f"{command[0]}: the server did not answer in {timeout_s:.0f} s"
        raise TimeoutError(text) from None
    finally:
        await _end(process)
    if process.returncode != 0:
        said = (err or out).decode(errors="replace").strip()
        raise OSError(said or f"{command[0]}: exit code {process.returncode}")
    return out.decode(errors="replace").strip()


async def _end(process: asyncio.subprocess.Process) -> None:
    """One that the kernel does not let go of is left behind: it ends when the server is back."""
    if process.returncode is None:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        with contextlib.suppress(TimeoutError):
            await wait_for(process.wait(), _DEATH_S)
