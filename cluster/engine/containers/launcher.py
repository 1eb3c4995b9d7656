"""The kubelet's connection to `shim.launcher`, which is started on first use."""

from __future__ import annotations

import asyncio
import contextlib
import os
import socket
import sys
from collections.abc import Sequence

from cluster.engine.system.descriptors import readable

TIMEOUT_S = 30.0
RESPONSE_BYTES_MAX = 8192
IMPORT_ROOT = os.path.abspath(os.path.join(os.path.dirname(__file__), "../../.."))
BOOT = (
    "import sys; sys.path.insert(0, sys.argv.pop(1)); "
    "from cluster.engine.shim.launcher import main; main()"
)
_BOOT_UNTIL_0_4 = BOOT.replace("engine.shim", "kubelet.runtimes.helpers")
_INHERITED = ("PATH", "LD_LIBRARY_PATH", "LANG", "LC_ALL", "LC_CTYPE", "HOME", "XDG_RUNTIME_DIR")
_FULL_S = 0.01


def is_helper(arguments: Sequence[bytes]) -> bool:
    """Recognize a launcher, shim, exec session or tracer of any release by its command line."""
    return BOOT.encode() in arguments or _BOOT_UNTIL_0_4.encode() in arguments


class Launcher:
    def __init__(self, label: str) -> None:
        """Create the connection without starting the launcher.

        `label` appears in the command line of all helper processes, to identify their node in `ps`.
        """
        self._label = label
        self._starting = asyncio.Lock()
        self._process: asyncio.subprocess.Process | None = None
        self._control: socket.socket | None = None

    async def launch(self, folder: str) -> str:
        """Start the container of a bundle. Return an error message, or "" on success."""
        try:
            async with asyncio.timeout(TIMEOUT_S):
                with await self.request(folder) as link:
                    await readable(link.fileno())
                    return link.recv(RESPONSE_BYTES_MAX).decode(errors="replace")
        except TimeoutError:
            return f"the container did not start within {TIMEOUT_S:.0f} s"
        except OSError as failure:
            return f"failed to start the container launcher: {failure}"

    async def request(self, folder: str, files: Sequence[int] = ()) -> socket.socket:
        """Ask the launcher to fork a shim or exec session, and return a socket connected to it.

        The launcher is restarted if it was killed. Raises OSError.
        """
        ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        ours.setblocking(False)
        try:
            while True:
                control = await self._ready()
                try:
                    socket.send_fds(control, [os.fsencode(folder)], [theirs.fileno(), *files])
                    return ours
                except BlockingIOError:
                    await asyncio.sleep(_FULL_S)
                except (BrokenPipeError, ConnectionResetError):
                    await self.close()
        except BaseException:
            ours.close()
            raise
        finally:
            theirs.close()

    async def _ready(self) -> socket.socket:
        async with self._starting:
            if self._control is None:
                ours, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
                ours.setblocking(False)
                with theirs:
                    self._process = await asyncio.create_subprocess_exec(
                        *(sys.executable, "-I", "-S", "-c", BOOT, IMPORT_ROOT, self._label),
                        stdin=theirs.fileno(),
                        stdout=asyncio.subprocess.DEVNULL,
                        stderr=asyncio.subprocess.DEVNULL,
                        env={name: os.environ[name] for name in _INHERITED if name in os.environ},
                        start_new_session=True,
                    )
                self._control = ours
            return self._control

    async def close(self) -> None:
        """Stop the launcher. Containers and commands keep running."""
        control, self._control = self._control, None
        process, self._process = self._process, None
        if control is not None:
            control.close()
        if process is not None:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
