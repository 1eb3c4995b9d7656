"""The `etcd` executable: a stub by default, or a store member that serves etcd's protocol.

With the stub, the API server keeps the data in its own process, which avoids a round trip for each
request. The stub only reports its health and the directory for the API server's journal.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import json
import logging
import shutil
import socket
from collections.abc import AsyncIterator, Sequence
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import SplitResult, urlsplit

from cluster.lab.envtest.options import PREFIX, Options, parse_flags
from cluster.lab.envtest.process import Lifetime

log = logging.getLogger(__name__)

STUB_PATH = "/raykube"
ADDRESS_KEY = b"/raykube/envtest/member"
"""The key under which a real member stores the address for raykube's own clients."""
TIMEOUT_S = 10.0
USE_REAL = f"set {PREFIX}ETCD=real"
_TEMPORARY = "k8s_test_framework_"
"""The prefix of the directories that envtest creates, and removes unless its process is killed."""
_QUIET = frozenset(
    {"listen-client-urls", "advertise-client-urls", "listen-peer-urls", "data-dir", "name"}
    | {"unsafe-no-fsync", "log-level", "logger", "log-outputs"}
)


async def serve(words: Sequence[str], options: Options, lifetime: Lifetime) -> None:
    flags = parse_flags(words)
    for name in sorted(flags.keys() - _QUIET):
        log.warning("ignoring --%s: raykube's etcd does not have this setting", name)
    url = _client_url(flags.get("listen-client-urls", ["http://localhost:2379"])[-1])
    data_dir = Path(flags.get("data-dir", ["default.etcd"])[-1]).absolute()
    own = data_dir / "raykube"
    own.mkdir(parents=True, exist_ok=True, mode=0o700)
    async with (_member if options.real_etcd else _stub)(url, own):
        await lifetime.wait()
    if lifetime.orphaned and data_dir.name.startswith(_TEMPORARY):
        shutil.rmtree(own, ignore_errors=True)


def _client_url(urls: str) -> SplitResult:
    url = urlsplit(urls.split(",")[0])
    if url.scheme != "http" or not url.hostname or not url.port:
        raise ValueError(f"etcd URL {urls!r}: expected http://HOST:PORT")
    return url


@contextlib.asynccontextmanager
async def _stub(url: SplitResult, directory: Path) -> AsyncIterator[None]:
    pages = {"/health": {"health": "true", "reason": ""}, STUB_PATH: {"directory": str(directory)}}
    server = await asyncio.start_server(partial(_respond, pages), url.hostname, url.port)
    try:
        yield
    finally:
        server.close()


async def _respond(
    pages: dict[str, Any], reader: asyncio.StreamReader, writer: asyncio.StreamWriter
) -> None:
    with (
        contextlib.closing(writer),
        contextlib.suppress(OSError, EOFError, asyncio.LimitOverrunError),
    ):
        async with asyncio.timeout(TIMEOUT_S):
            head = await reader.readuntil(b"\r\n\r\n")
        path = head.decode("latin-1").partition(" ")[2].partition(" ")[0].partition("?")[0]
        status, page = "200 OK", pages.get(path)
        if page is None:
            text = f"this etcd is a stub that serves no keys; {USE_REAL} to use etcd's API"
            log.error("%s", text)
            status, page = "501 Not Implemented", {"error": text}
        body = json.dumps(page)
        headers = f"Content-Length: {len(body)}\r\nConnection: close"
        writer.write(f"HTTP/1.1 {status}\r\n{headers}\r\n\r\n{body}".encode())


@contextlib.asynccontextmanager
async def _member(url: SplitResult, directory: Path) -> AsyncIterator[None]:
    # The stub must start without these imports.
    from actors.seams import system_seams
    from raftstore.client import StoreClient
    from raftstore.gateway.server import Gateway
    from raftstore.member import Member

    seams, (address, peer) = system_seams(), _free_addresses(2)
    member, client, gateway = Member(), StoreClient([address]), Gateway()
    config = {"name": "default", "data_dir": str(directory / "member"), "client_address": address}
    config_of_peers = {"peers": {"default": peer}, "peer_address": peer}
    async with contextlib.AsyncExitStack() as stack:
        await member.start(seams, config | config_of_peers)
        stack.push_async_callback(member.stop)
        await client.start(seams)
        stack.push_async_callback(client.stop)
        await client.put(ADDRESS_KEY, address.encode())
        await gateway.start(
            seams, {"address": url.netloc, "endpoints": [address], "member": address}
        )
        stack.push_async_callback(gateway.stop)
        yield


def _free_addresses(count: int) -> list[str]:
    with contextlib.ExitStack() as stack:
        held = [stack.enter_context(socket.create_server(("127.0.0.1", 0))) for _ in range(count)]
        return [f"127.0.0.1:{each.getsockname()[1]}" for each in held]


def locate(urls: str) -> Path | str | None:
    """Identify the etcd at `urls`.

    Returns the directory of a raykube stub, the address of a raykube store member, or None for any
    other etcd. Raises OSError if nothing listens at the first URL.
    """
    url = _client_url(urls)
    if stub := _request(url, "GET", STUB_PATH, ""):
        return Path(stub["directory"])
    query = json.dumps({"key": base64.b64encode(ADDRESS_KEY).decode()})
    found = _request(url, "POST", "/v3/kv/range", query).get("kvs")
    return base64.b64decode(found[0]["value"]).decode() if found else None


def _request(url: SplitResult, method: str, path: str, body: str) -> Any:
    """Return the JSON of a successful response, or an empty dict."""
    import http.client

    with contextlib.closing(
        http.client.HTTPConnection(url.netloc, timeout=TIMEOUT_S)
    ) as connection:
        try:
            connection.request(method, path, body)
            response = connection.getresponse()
            return json.loads(response.read()) if response.status == 200 else {}
        except (OSError, ValueError, http.client.HTTPException) as error:
            raise OSError(f"cannot reach etcd at {url.geturl()}: {error}") from error
