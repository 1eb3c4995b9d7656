"""The connections of a load generator. Each sends one request at a time."""

from __future__ import annotations

import ssl
import time
from collections.abc import Callable, Iterator
from functools import cache, partial
from http.client import HTTPConnection, HTTPException, HTTPResponse, HTTPSConnection
from typing import Any, Protocol
from urllib.parse import urlsplit

from .generators import GENERATORS
from .sessions import Completion, Session, describe

_SEARCHED_BYTES = 1 << 20


class Sender(Protocol):
    def send(self, elapsed_s: float) -> str:
        """Send one request. Return the cause of its failure, or "" if it succeeded."""
        ...

    def close(self) -> None: ...


@cache
def _tls(is_insecure: bool) -> ssl.SSLContext:
    context = ssl.create_default_context()
    if is_insecure:
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


class HttpSender:
    def __init__(self, http: dict[str, Any], timeout_s: float) -> None:
        self._http, self._timeout_s = http, timeout_s
        url = urlsplit(http["url"])
        self._target = (url.path or "/") + f"?{url.query}" * bool(url.query)
        self._body = http["body"].encode() if "body" in http else None
        self._connection = HTTPConnection(url.netloc, timeout=timeout_s)
        if url.scheme == "https":
            context = _tls(http.get("insecureSkipTLSVerify", False))
            self._connection = HTTPSConnection(url.netloc, timeout=timeout_s, context=context)

    def send(self, elapsed_s: float) -> str:
        http, deadline_s = self._http, time.monotonic() + self._timeout_s
        try:
            with self._request() as response:
                body = b""
                while part := response.read1(_SEARCHED_BYTES):
                    body += part[: _SEARCHED_BYTES - len(body)]
                    if time.monotonic() > deadline_s:
                        raise TimeoutError("timed out")
                if response.length:
                    raise ConnectionError("the response body is incomplete")
        except (OSError, HTTPException, ValueError) as error:
            self.close()
            return describe(error)
        if not http["status"] <= response.status <= http.get("maxStatus", http["status"]):
            return f"the response has status {response.status}"
        expected = http.get("contains", "")
        return "" if expected.encode() in body else f"the response does not contain {expected!r}"

    def _request(self) -> HTTPResponse:
        http, connection = self._http, self._connection
        is_reused = connection.sock is not None
        try:
            connection.request(http["method"], self._target, self._body, http.get("headers", {}))
            return connection.getresponse()
        except (ConnectionError, ssl.SSLEOFError):
            if not is_reused:
                raise
        connection.close()  # A server may close an idle connection at any time.
        return self._request()

    def close(self) -> None:
        self._connection.close()


class WorkloadSender:
    """Sends the operations of an experiment's workload, without recording a history."""

    def __init__(
        self, settings: dict[str, Any], number: int, create: Callable[..., Any],
        values: Iterator[int],
    ) -> None:  # fmt: skip
        endpoint = settings["endpoints"][number % len(settings["endpoints"])]
        connect = partial(create, endpoint, **settings["options"])
        self._session = Session(connect, settings["prefix"])
        self._generator = GENERATORS[settings["kind"]](settings, number, values, self._call)
        self._timeout_s, self._error = settings["timeout_s"], ""

    def send(self, elapsed_s: float) -> str:
        self._error = ""
        self._generator.step(elapsed_s)
        return self._error

    def _call(self, function: str, *arguments: Any) -> Completion:
        completion = self._session.call(function, arguments, self._timeout_s)
        self._error = self._error or completion.error
        return completion

    def close(self) -> None:
        self._session.close()
