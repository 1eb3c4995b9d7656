"""Runs one probe of a check: an HTTP request, a Prometheus query, a command or a function."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import signal
import sys
import threading
import time
import urllib.parse
import urllib.request
from collections.abc import Callable, Mapping
from concurrent.futures import Future
from functools import partial
from http.client import HTTPException
from typing import Any, cast

from cluster.lab.chaos.checks import python_check
from cluster.lab.chaos.spec.experiment import Check
from cluster.rootless import access

SHOWN_CHARACTERS = 300
BODY_BYTES_MAX = 1 << 20
PYTHON = (sys.executable, "-P", "-m", "cluster.lab.chaos.checks.python_check")
_Connections = Callable[[], urllib.request.BaseHandler]


class Inconclusive(Exception):
    """A probe could not be run, so it says nothing about the application."""


async def probe(check: Check, folder: str = "") -> str:
    """Run one probe of a check. Return the cause of its failure, or "" if it succeeded.

    `folder` is the directory of the cluster whose pods and Services the check can address.
    Raises Inconclusive.
    """
    connections = partial(_ClusterConnections, folder, check.hosts)
    try:
        async with asyncio.timeout(check.timeout_s):
            if check.http is not None:
                return await _in_thread(partial(_request, check.http, check.timeout_s, connections))
            if check.prometheus is not None:
                return await _in_thread(
                    partial(_query, check.prometheus, check.timeout_s, connections)
                )
            command = [*PYTHON, check.python] if check.python else [*check.command]
            return await _command(command, check.directory, check.env)
    except TimeoutError:
        return f"no response within {check.timeout_s:g} s"


async def _in_thread(work: Callable[[], str]) -> str:
    """Run `work` in a new thread.

    In a shared pool, slow checks would make other checks time out.
    """
    result: Future[str] = Future()

    def run() -> None:
        if result.set_running_or_notify_cancel():
            try:
                result.set_result(work())
            except OSError as error:
                result.set_result(str(getattr(error, "reason", error)))
            except (HTTPException, ValueError) as error:
                result.set_result(f"no valid HTTP response: {error!r}"[:SHOWN_CHARACTERS])

    threading.Thread(target=run, daemon=True).start()
    return await asyncio.wrap_future(result)


class _Redirects(urllib.request.HTTPRedirectHandler):
    """Follows redirects, and passes every other status to the caller."""

    def http_response(self, request: Any, response: Any) -> Any:
        follow = getattr(self, f"http_error_{response.status}", None)
        found = follow and follow(request, response, response.status, "", response.headers)
        return found or response

    https_response = http_response


class _ClusterConnections(urllib.request.HTTPHandler, urllib.request.HTTPSHandler):
    """Opens connections that reach pods even if the host has no route to them."""

    def __init__(self, folder: str, hosts: Mapping[str, tuple[str, int]]) -> None:
        super().__init__()
        self._folder, self._hosts = folder, hosts

    def _connect(self, address: tuple[str, int], timeout_s: float, _source: object) -> Any:
        host, port = self._hosts.get(address[0].lower(), address)
        return access.connect(self._folder, (host, port or address[1]), timeout_s)

    def do_open(self, http_class: Any, req: Any, **options: Any) -> Any:
        def create(host: str, **settings: Any) -> Any:
            connection = http_class(host, **settings)
            connection._create_connection = self._connect
            return connection

        return super().do_open(cast(Any, create), req, **options)


def _fetch(
    request: urllib.request.Request, timeout_s: float, connections: _Connections, *, follow: bool
) -> tuple[int, str]:
    """Send an HTTP or HTTPS request, and return the status and the start of the body."""
    opener, deadline_s = urllib.request.OpenerDirector(), time.monotonic() + timeout_s
    handlers = [connections(), urllib.request.UnknownHandler()]
    for handler in [*handlers, *([_Redirects()] * follow)]:
        opener.add_handler(handler)
    body = bytearray()
    with opener.open(request, timeout=timeout_s) as response:
        while len(body) < BODY_BYTES_MAX and (part := response.read1(BODY_BYTES_MAX)):
            body += part
            if time.monotonic() > deadline_s:
                raise TimeoutError("timed out")
        if response.length and len(body) < BODY_BYTES_MAX:
            raise ConnectionError("the response body is incomplete")
        return response.status, body.decode(errors="replace")


def _request(http: Mapping[str, Any], timeout_s: float, connections: _Connections) -> str:
    content = http["body"].encode() if "body" in http else None
    headers, method = http.get("headers", {}), http.get("method")
    request = urllib.request.Request(http["url"], content, headers, method=method)
    lowest, highest = http["status"], http.get("maxStatus", http["status"])
    follow = http.get("followRedirects", highest < 300 or lowest >= 400)
    status, body = _fetch(request, timeout_s, connections, follow=follow)
    if not lowest <= status <= highest:
        return f"the response has status {status}"
    expected = http.get("contains", "")
    return "" if expected in body else f"the response does not contain {expected!r}"


def _query(prometheus: Mapping[str, Any], timeout_s: float, connections: _Connections) -> str:
    query = urllib.parse.urlencode({"query": prometheus["query"]})
    url = f"{prometheus['url'].rstrip('/')}/api/v1/query?{query}"
    status, body = _fetch(urllib.request.Request(url), timeout_s, connections, follow=True)
    if status != 200:
        return f"the response has status {status}: {body[:SHOWN_CHARACTERS]}"
    try:
        return "" if json.loads(body)["data"]["result"] else "the query has no result"
    except (ValueError, KeyError, TypeError):
        return f"the response of {url} is not a Prometheus query result"


async def _command(command: list[str], directory: str | None, env: Mapping[str, str]) -> str:
    if directory is not None and _only_in_working_directory(command, directory):
        directory = None
    try:
        process = await asyncio.create_subprocess_exec(
            *command, cwd=directory, start_new_session=True, stdin=asyncio.subprocess.DEVNULL,
            stdout=asyncio.subprocess.PIPE, stderr=asyncio.subprocess.PIPE,
            env={**os.environ, **env},
        )  # fmt: skip
    except OSError as error:
        raise Inconclusive(f"cannot run {command[0]}: {error.strerror}") from None
    try:
        output, errors = await asyncio.gather(_tail(process.stdout), _tail(process.stderr))
        code = await process.wait()
    except BaseException:
        with contextlib.suppress(ProcessLookupError):
            os.killpg(process.pid, signal.SIGKILL)
        await process.wait()
        raise
    if code == python_check.NOT_LOADED and tuple(command[:-1]) == PYTHON:
        raise Inconclusive(errors)
    return f"exit code {code}: {errors or output}".removesuffix(": ") if code else ""


def _only_in_working_directory(command: list[str], directory: str) -> bool:
    """Return whether a command's files exist in the working directory but not in `directory`.

    Older releases resolved paths against the working directory, and such experiments must keep
    working.
    """
    paths = [command[-1].rpartition(":")[0]] if tuple(command[:-1]) == PYTHON else command
    found = [path for path in paths if os.path.isfile(path) and not os.path.isabs(path)]
    return bool(found) and not any(os.path.exists(os.path.join(directory, p)) for p in found)


async def _tail(stream: asyncio.StreamReader | None) -> str:
    assert stream is not None
    tail = b""
    while part := await stream.read(1 << 16):
        tail = (tail + part)[-4 * SHOWN_CHARACTERS :]
    return tail.decode(errors="replace").strip()[-SHOWN_CHARACTERS:]
