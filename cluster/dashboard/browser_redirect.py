"""Leads the user's browser to a URL with a secret, which must not appear in its command line.

Other users can read a command line. A private redirect file would not work either, because a Snap
or Flatpak browser can read neither /tmp nor hidden directories.
"""

from __future__ import annotations

import asyncio
import contextlib
import hmac
import os
import secrets
import socket
import sys
from collections.abc import AsyncIterator

_HOST = "127.0.0.1"
_REQUEST_S = 10.0
_ESTABLISHED = "01"
_REFUSAL = (
    "403 Forbidden\r\nContent-Type: text/plain\r\n\r\n"
    "Open the URL that `raykube dashboard` has printed.\n"
)


@contextlib.asynccontextmanager
async def serving(target: str) -> AsyncIterator[str]:
    """Yield a URL that redirects to `target` once, and only for a process of this user."""
    path, is_used = f"/{secrets.token_urlsafe(16)}", False
    expected = f"GET {path} ".encode()

    async def handle(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        nonlocal is_used
        failures = OSError, EOFError, asyncio.LimitOverrunError
        with contextlib.closing(writer), contextlib.suppress(*failures):
            async with asyncio.timeout(_REQUEST_S):
                request = await reader.readuntil(b"\r\n\r\n")
            ends = writer.get_extra_info("peername"), writer.get_extra_info("sockname")
            is_expected = not is_used and hmac.compare_digest(request[: len(expected)], expected)
            response = _REFUSAL
            if is_expected and _owner(*ends) == os.geteuid():
                is_used, response = True, f"302 Found\r\nLocation: {target}\r\n\r\n"
            writer.write(f"HTTP/1.0 {response}".encode())

    with contextlib.closing(await asyncio.start_server(handle, _HOST, 0)) as server:
        yield f"http://{_HOST}:{server.sockets[0].getsockname()[1]}{path}"


def _owner(client: tuple[str, int], server: tuple[str, int]) -> int | None:
    """Return the user of a local connection's client. A closed socket would appear as root's."""
    with open("/proc/net/tcp", encoding="ascii") as table:
        for row in map(str.split, table):
            if row[1:4] == [_encode(*client), _encode(*server), _ESTABLISHED]:
                return int(row[7])
    return None


def _encode(host: str, port: int) -> str:
    return f"{int.from_bytes(socket.inet_aton(host), sys.byteorder):08X}:{port:04X}"
