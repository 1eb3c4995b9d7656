"""Servers on loopback that play a `RegistryCase`: a registry, its mirror and their backends."""

from __future__ import annotations

import base64
import contextlib
import json
import socket
import threading
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qs, urlsplit

from fuzz.container_images.layer_cases import Layer
from fuzz.container_images.mock_images import MockImage
from fuzz.container_images.registry_cases import RegistryCase

from cluster.engine.interface.images import Credentials

_REPOSITORY = "team/app"
_SCOPE = f"repository:{_REPOSITORY}:pull"
_OTHER_SCOPE = "repository:team/base:pull"
_BASIC = "Basic " + base64.b64encode(b"user:p&ss word").decode()
_MIRROR_PATHS = {
    "prefix": ("/cache", "/cache/v2"),
    "v2": ("/v2", "/v2"),
    "project": ("/v2/cache", "/v2/cache"),
}
"""The path in a mirror's URL, and the path below which the mirror serves repositories."""


@dataclass(frozen=True)
class Request:
    method: str
    path: str
    parameters: Mapping[str, list[str]]
    """The query and the posted form."""
    authorization: str
    range: str


@dataclass(frozen=True)
class Response:
    status: int
    body: bytes = b""
    headers: Sequence[tuple[str, str]] = field(default_factory=list)
    is_chunked: bool = False
    is_cut: bool = False


class MockRegistry:
    def __init__(self) -> None:
        self.addresses: dict[str, str] = {}
        self.play(RegistryCase())

    def play(self, case: RegistryCase, layers: Sequence[Layer] = ()) -> None:
        """Reset the servers for the next pull."""
        self.case = case
        self.image = MockImage(case, layers)
        self.leaks: list[str] = []
        """The requests in which a redirect's target got the registry's credentials."""
        self._happened: set[str] = set()

    @property
    def host(self) -> str:
        return self.addresses["closed" if self.case.fault == "refused" else "registry"]

    @property
    def reference(self) -> str:
        suffixes = {"digest": f"@{self.image.digest}", "tag-and-digest": f":2@{self.image.digest}"}
        return f"{self.host}/{_REPOSITORY}{suffixes.get(self.case.reference, ':1')}"

    @property
    def mirror_urls(self) -> list[str]:
        address = self.addresses["closed-mirror" if self.case.mirror == "down" else "mirror"]
        path, _ = _MIRROR_PATHS.get(self.case.mirror, ("", ""))
        return [f"http://{address}{path}"] if self.case.mirror else []

    @property
    def credentials(self) -> Credentials | None:
        if self.case.fault == "no-credentials" or self.case.auth in ("", "anonymous-token"):
            return None
        secret = "wrong" if self.case.fault == "wrong-password" else "p&ss word"
        if self.case.auth == "identity-token":
            return Credentials(identity_token=secret)
        return Credentials("user", secret)

    def serve_registry(self, request: Request) -> Response:
        case = self.case
        stage = request.path.split("/")[-2]
        if case.mirror in ("serves", "needs-ns", *_MIRROR_PATHS):
            return Response(404)  # The pull succeeds only through the mirror.
        if refusal := self._authorize(request, stage) or self._fail(stage):
            return refusal
        hops = int(request.parameters.get("hops", ["0"])[0])
        hops_max = {"relative": 1, "eight-hops": 8}.get(case.redirect, 0)
        if hops < hops_max or case.fault == "redirect-loop":
            return Response(308, headers=[("Location", f"{request.path}?hops={hops + 1}")])
        backend = [("Location", f"http://{self.addresses['backend']}{request.path}?signed=a%2Fb")]
        if case.redirect == "to-token-registry":
            return Response(307, headers=backend)
        if case.redirect.startswith(stage):
            return Response(int(case.redirect[-3:]), headers=backend)
        return self._content(request, "/v2")

    def serve_mirror(self, request: Request) -> Response:
        mirror = self.case.mirror
        if mirror.isdigit():
            return Response(int(mirror))
        if mirror == "needs-ns" and request.parameters.get("ns") != [self.host]:
            return Response(404)
        if mirror == "no-blobs" and "/blobs/" in request.path:
            return Response(404)
        return self._content(request, _MIRROR_PATHS.get(mirror, ("", "/v2"))[1])

    def serve_backend(self, request: Request) -> Response:
        """Serve the target of redirects, which is a CDN or another registry."""
        if request.authorization not in ("", "Bearer backend") or request.method == "POST":
            self.leaks.append(request.path)
        if request.path == "/token":
            return Response(200, b'{"token": "backend", "access_token": "backend"}')
        if self.case.redirect == "to-token-registry" and request.authorization != "Bearer backend":
            challenge = f'Bearer realm="http://{self.addresses["backend"]}/token",service="backend"'
            return Response(401, headers=[("WWW-Authenticate", challenge)])
        return self._content(request, "/v2")

    def serve_tokens(self, request: Request) -> Response:
        auth = self.case.auth
        parameters = request.parameters
        if failure := self._fail("token"):
            return failure
        method = "POST" if auth in ("token-by-post", "identity-token") else "GET"
        if request.method != method:
            return Response(405)
        secret = parameters.get("refresh_token" if auth == "identity-token" else "password")
        is_known = request.authorization == _BASIC or secret == ["p&ss word"]
        if auth != "anonymous-token" and not is_known:
            return Response(401)
        scopes = parameters.get("scope", [])
        if method == "POST":
            scopes = " ".join(scopes).split()
        required = {_SCOPE, _OTHER_SCOPE} if self.case.challenge == "two-scopes" else {_SCOPE}
        token = self._token() if required <= set(scopes) else "insufficient"
        name = "access_token" if method == "POST" or auth == "access-token-field" else "token"
        return Response(200, json.dumps({name: token}).encode())

    def _token(self) -> str:
        return "second" if "expiry" in self._happened else "first"

    def _authorize(self, request: Request, stage: str) -> Response | None:
        case = self.case
        if case.auth == "expiring-token" and stage == "blobs":
            self._happened.add("expiry")
        expected = _BASIC if case.auth == "basic" else f"Bearer {self._token()}"
        if not case.auth or request.authorization == expected:
            return None
        challenge = f'Bearer realm="http://{self.addresses["tokens"]}/token",service="a, b"'
        scopes = {"wrong-scope": "*", "two-scopes": f"{_SCOPE} {_OTHER_SCOPE}"}
        if case.challenge != "no-scope":
            challenge += f',scope="{scopes.get(case.challenge, _SCOPE)}"'
        if request.authorization:
            challenge += ',error="invalid_token"'
        if case.auth == "basic":
            challenge = 'Basic realm="registry"'
        if case.challenge == "upper-case":
            scheme, _, rest = challenge.partition("=")
            challenge = f"{scheme.upper()}={rest}"
        challenges = (
            ["Negotiate", challenge] if case.challenge == "after-negotiate" else [challenge]
        )
        return Response(401, headers=[("WWW-Authenticate", each) for each in challenges])

    def _is_first(self, event: str) -> bool:
        is_first = event not in self._happened
        self._happened.add(event)
        return is_first

    def _fail(self, stage: str) -> Response | None:
        where, _, status = self.case.fault.partition("-")
        if where == stage or (where == "once" and stage != "token" and self._is_first("failure")):
            return Response(int(status))
        if where == "explained" and stage == "blobs":
            error = {"code": "TOOMANYREQUESTS", "message": "You have reached your pull rate limit"}
            return Response(int(status), json.dumps({"errors": [error]}).encode())
        return None

    def _content(self, request: Request, root: str) -> Response:
        case = self.case
        if case.fault == "html-page":
            return Response(200, b"<html>Sign in</html>", [("Content-Type", "text/html")])
        repository, stage, key = request.path.rsplit("/", 2)
        digest = self.image.digest if key == "1" else key
        if repository != f"{root}/{_REPOSITORY}" or digest not in self.image.blobs:
            return Response(404)
        if request.method == "HEAD" and case.head == "405":
            return Response(405)
        media_type, data = self.image.blobs[digest]
        if case.transfer == "charset":
            media_type += "; charset=utf-8"
        headers = [("Content-Type", media_type)]
        if case.head != "no-digest":
            headers.append(("Docker-Content-Digest", digest))
        if stage == "blobs" and case.fault == "corrupt-blob":
            data = data[::-1]
        if request.range and case.transfer != "cut-once-without-ranges":
            first = int(request.range.removeprefix("bytes=").partition("-")[0])
            headers.append(("Content-Range", f"bytes {first}-{len(data) - 1}/{len(data)}"))
            return Response(206, data[first:], headers)
        is_cut = case.transfer.startswith("cut") and stage == "blobs" and self._is_first(digest)
        return Response(200, data, headers, case.transfer == "chunked", is_cut)


class _Server(ThreadingHTTPServer):
    respond: Callable[[Request], Response]


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: _Server

    def log_message(self, *_: object) -> None:
        pass

    def do_GET(self) -> None:
        url = urlsplit(self.path)
        form = self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()
        request = Request(
            method=self.command,
            path=url.path,
            parameters=parse_qs(f"{url.query}&{form}"),
            authorization=self.headers.get("Authorization", ""),
            range=self.headers.get("Range", ""),
        )
        with contextlib.suppress(ConnectionError):
            self._send(self.server.respond(request))

    do_HEAD = do_POST = do_GET  # The base class prescribes the names.

    def _send(self, response: Response) -> None:
        body = response.body
        self.send_response(response.status)
        for name, value in (*response.headers, ("Connection", "close")):
            self.send_header(name, value)
        if response.is_chunked:
            self.send_header("Transfer-Encoding", "chunked")
            body = b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body)
        else:
            self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        if self.command != "HEAD":
            self.wfile.write(body[: len(body) // 2] if response.is_cut else body)


@contextlib.contextmanager
def running() -> Iterator[MockRegistry]:
    mock = MockRegistry()
    roles = {
        "registry": mock.serve_registry,
        "mirror": mock.serve_mirror,
        "backend": mock.serve_backend,
        "tokens": mock.serve_tokens,
    }
    with contextlib.ExitStack() as stack:
        for role, respond in roles.items():
            server = stack.enter_context(_Server(("127.0.0.1", 0), _Handler))
            server.respond = respond
            threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
            stack.callback(server.shutdown)
            mock.addresses[role] = f"127.0.0.1:{server.server_port}"
        for role in ("closed", "closed-mirror"):  # A bound socket refuses, and reserves its port.
            closed = stack.enter_context(socket.socket())
            closed.bind(("127.0.0.1", 0))
            mock.addresses[role] = f"127.0.0.1:{closed.getsockname()[1]}"
        yield mock
