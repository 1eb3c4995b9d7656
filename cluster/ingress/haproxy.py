"""Runs HAProxy. On a reload, a new process takes over the sockets and the old one drains.

Like pods, HAProxy keeps running when the node's process exits. When the node is stopped,
`cluster.engine.containers.killing` finds HAProxy by an environment variable.

HAProxy runs without a master process, so that raykube can read a configuration error and omit the
item. The Services in front of it have target ports from 20000, because port 80 could create a
forwarding loop.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from cluster.ingress.configuration import SOCKET

PROGRAM = "haproxy"
_START_S, _ANSWER_S = 30.0, 5.0
_MARK = "RAYKUBE_MOUNTS"
_CONFIGURATION, _CERTIFICATES = "haproxy.cfg", "certificates"
_TRIAL = "trial.cfg"
_NOBODY = 65534


class Refused(Exception):
    """HAProxy rejected a configuration. The previous configuration stays in effect."""


class Haproxy:
    """An HAProxy instance. `folder` is its own directory inside the node's directory."""

    def __init__(self, folder: str) -> None:
        self._folder = Path(folder)

    async def load(self, text: str, certificates: Mapping[str, bytes]) -> None:
        """Start or reload HAProxy with a configuration.

        `certificates` holds the files that the configuration refers to, which exist on disk only
        during the load. Raises Refused if HAProxy rejects the configuration, and OSError for other
        failures.
        """
        before = await self.process()
        try:
            self._write(text, certificates)
            await self._start([] if before is None else ["-x", SOCKET, "-sf", str(before)])
        finally:
            shutil.rmtree(self._folder / _CERTIFICATES, ignore_errors=True)

    async def check(self, text: str, certificates: Mapping[str, bytes]) -> str:
        """Validate a configuration without affecting traffic. Return the error, or ""."""
        try:
            self._write(text, certificates, _TRIAL)
            await self._start(["-c"], _TRIAL)
        except Refused as error:
            return str(error)
        finally:
            shutil.rmtree(self._folder / _CERTIFICATES, ignore_errors=True)
            (self._folder / _TRIAL).unlink(missing_ok=True)
        return ""

    async def process(self) -> int | None:
        """Return HAProxy's PID, or None if it is not running. Raises OSError if it hangs."""
        try:
            answer = await self._ask("show info")
        except (FileNotFoundError, ConnectionRefusedError):
            return None
        return int(answer.partition("\nPid: ")[2].partition("\n")[0])

    async def tell(self, commands: Iterable[str]) -> None:
        """Send commands to HAProxy's runtime API.

        Raises Refused if HAProxy rejects a command, and OSError if it cannot be reached.
        """
        for command in commands:
            answer = (await self._ask(command)).strip()
            if answer and "changed from" not in answer and "no need to change" not in answer:
                raise Refused(f"{command}: {answer}")

    async def end(self) -> None:
        """Stop HAProxy and close its connections."""
        process = await self.process()
        if process is not None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(process, 15)
        shutil.rmtree(self._folder, ignore_errors=True)

    def _write(
        self, text: str, certificates: Mapping[str, bytes], file_name: str = _CONFIGURATION
    ) -> None:
        self._folder.mkdir(mode=0o700, parents=True, exist_ok=True)
        # Left over from a killed load.
        shutil.rmtree(self._folder / _CERTIFICATES, ignore_errors=True)
        (self._folder / _CERTIFICATES).mkdir(mode=0o700)
        for name, content in {file_name: text.encode(), **certificates}.items():
            with open(self._folder / name, "wb", opener=_private) as file:
                file.write(content)

    async def _start(self, options: list[str], file_name: str = _CONFIGURATION) -> None:
        """Run HAProxy, and wait until it is listening or has finished a check. Raises Refused."""
        process = await asyncio.create_subprocess_exec(
            *(PROGRAM, "-D", "-C", str(self._folder), "-f", file_name, *options),
            env={"PATH": os.environ.get("PATH", ""), _MARK: f"{self._folder}/"},
            stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.DEVNULL,
            stderr=asyncio.subprocess.PIPE,
            start_new_session=True,
        )
        try:
            async with asyncio.timeout(_START_S):
                _, errors = await process.communicate()
        except TimeoutError:
            raise Refused(f"loading the configuration took more than {_START_S:.0f} s") from None
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
        # A check exits with 2 if the configuration is valid but has no listener.
        if process.returncode and not ("-c" in options and process.returncode == 2):
            raise Refused("; ".join(_alerts(errors.decode(errors="replace"))) or "it did not start")

    async def _ask(self, command: str) -> str:
        """Send a command to the admin socket. Raises OSError or TimeoutError.

        The socket is opened through a descriptor, because its path may exceed the length limit.
        """
        folder = os.open(self._folder, os.O_PATH | os.O_DIRECTORY)
        try:
            async with asyncio.timeout(_ANSWER_S):
                path = f"/proc/self/fd/{folder}/{SOCKET}"
                reader, writer = await asyncio.open_unix_connection(path)
                try:
                    writer.write(f"{command}\n".encode())
                    return (await reader.read()).decode(errors="replace")
                finally:
                    writer.close()
        finally:
            os.close(folder)


def is_installed() -> bool:
    return shutil.which(PROGRAM) is not None


def may_become_nobody() -> bool:
    """Whether HAProxy can switch to the user nobody.

    This requires running as root in a user namespace in which that user is mapped.
    """
    if os.geteuid() != 0:
        return False
    lines = Path("/proc/self/uid_map").read_text(encoding="utf-8").splitlines()
    ranges = (map(int, line.split()) for line in lines)
    return any(first <= _NOBODY < first + count for first, _, count in ranges)


def _private(path: str, flags: int) -> int:
    return os.open(path, flags, 0o600)


def _alerts(text: str) -> Iterator[str]:
    """Yield HAProxy's error messages without the trailing summary."""
    for line in text.splitlines():
        if "[ALERT]" in line and "rror(s) found" not in line and "Fatal errors" not in line:
            yield line.partition(" : ")[2].strip()
