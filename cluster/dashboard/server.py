"""The dashboard's HTTP server: access control, routes, and the lifetime of the monitors."""

from __future__ import annotations

import asyncio
import hmac
import re
import secrets
import time
from collections.abc import Mapping
from functools import partial
from importlib import resources
from pathlib import Path
from urllib.parse import parse_qsl

from actors.seams import Seams
from actors.tasks import Tasks
from cluster.dashboard import actions, feed, store_monitor, views
from cluster.dashboard.api_monitor import ApiMonitor
from cluster.dashboard.commands import CommandFailed, Commands
from cluster.dashboard.details import Details
from cluster.dashboard.state import State
from cluster.dashboard.views.page import Page, Settings
from cluster.http.connection import Limits
from cluster.http.listener import HttpListener
from cluster.http.messages import Request, Response
from cluster.lab.results import report

HOST = "127.0.0.1"
IDLE_S = 60.0
"""The monitors stop when no page has asked for this long."""
HEADERS = {
    # Charts position their elements with style attributes, which cannot load or run anything here.
    "Content-Security-Policy": "default-src 'none'; script-src 'self'; style-src 'self'; "
    "style-src-attr 'unsafe-inline'; connect-src 'self'; base-uri 'none'; form-action 'none'; "
    "frame-ancestors 'none'",
    "Cache-Control": "no-store",
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
}
_LOOPBACK = re.compile(r"(127\.0\.0\.1|localhost|\[::1\])(:\d{1,5})?")
"""Any port is accepted, because an SSH tunnel may use another one."""
_ASSETS = {"": "index.html", "dashboard.css": "dashboard.css", "dashboard.js": "dashboard.js"}
_TYPES = {"html": "text/html", "css": "text/css", "js": "text/javascript"}


def refusal(request: Request, token: str) -> str:
    """Return the reason for rejecting a request, or "" if the request is allowed.

    The token is the first path segment rather than a cookie, because browsers send cookies to other
    local ports too.
    """
    host, origin = request.headers.get("host", ""), request.headers.get("origin")
    if not _LOOPBACK.fullmatch(host):
        return "the Host header must name localhost or 127.0.0.1"
    if origin != f"http://{host}" and (origin is not None or request.method != "GET"):
        return "requests from other origins are not allowed"
    given = request.path.removeprefix("/").partition("/")[0]
    if not hmac.compare_digest(given.encode(errors="replace"), token.encode()):
        return "the token is missing or wrong; open the URL that `raykube dashboard` has printed"
    return ""


class Dashboard:
    """The dashboard server. `directory` is a private directory for the cluster's credentials."""

    def __init__(
        self, state: State, settings: Settings, commands: Commands, seams: Seams, directory: Path
    ) -> None:
        self._state, self._settings, self._commands = state, settings, commands
        self._seams, self._directory = seams, directory
        self._token = secrets.token_urlsafe(24)
        self._listener = HttpListener(seams, self._handle, Limits(body_bytes=4096))
        self._tasks = Tasks()
        self._details: Details | None = None
        self._requested_s = 0.0

    async def start(self, port: int) -> str:
        """Listen, and return the page's URL. Raises OSError."""
        await self._listener.start(HOST, port, None)
        self._monitor()  # The page is about to be opened.
        return f"http://{HOST}:{self._listener.port}/{self._token}/"

    async def stop(self) -> None:
        await self._listener.abort()
        await asyncio.gather(self._tasks.stop(), self._commands.stop())

    def _monitor(self) -> Details:
        """Start monitoring the cluster if necessary, and keep doing so for another `IDLE_S`
        seconds.
        """
        self._requested_s = time.monotonic()
        if self._details is None:
            api, tasks = ApiMonitor(self._state, self._seams, self._directory), Tasks()
            self._details = Details(api, self._commands, tasks)
            self._tasks.run("monitors", self._run_monitors(api, tasks))
        return self._details

    async def _run_monitors(self, api: ApiMonitor, tasks: Tasks) -> None:
        state, directory = self._state, self._directory
        try:
            tasks.keep("feed", partial(feed.follow, state, self._commands, directory))
            tasks.keep("store monitor", partial(store_monitor.run, state, self._seams, directory))
            tasks.keep("API monitor", api.run)
            while (left_s := self._requested_s + IDLE_S - time.monotonic()) > 0:  # noqa: ASYNC110
                await asyncio.sleep(left_s)
        finally:
            self._details, self._state = None, state.without_history()
            await tasks.stop()

    async def _handle(self, request: Request) -> Response:
        response = (
            _text(403, text) if (text := refusal(request, self._token)) else self._route(request)
        )
        response.headers |= HEADERS
        return response

    def _route(self, request: Request) -> Response:
        _, slash, name = request.path[1:].partition("/")
        if not slash:
            return Response(302, b"", "text/plain", {"Location": f"/{self._token}/"})
        if (request.method, name) == ("POST", "act"):
            return self._act(dict(parse_qsl(request.body.decode(errors="replace"))))
        if request.method != "GET":
            return _text(405, f"{request.method} is not supported here")
        if name == "view":
            query = {key: values[0] for key, values in request.query.items()}
            details = self._monitor()
            page = Page(self._state, details, self._commands, self._settings, query, time.time())
            return _content("html", views.render(page))
        if name == "report.css":
            return _content("css", report.style())
        if name in _ASSETS:
            file = resources.files(__package__).joinpath("assets", _ASSETS[name])
            return _content(file.name.rpartition(".")[2], file.read_text(encoding="utf-8"))
        return _text(404, "there is no such page")

    def _act(self, form: Mapping[str, str]) -> Response:
        if self._settings.read_only:
            return _text(403, "this dashboard was started with --read-only")
        try:
            self._commands.start(
                actions.plan(form, self._state.components, self._settings.catalogue)
            )
        except (ValueError, CommandFailed) as error:
            return _text(400, str(error))
        return _text(202, "started")


def _content(kind: str, text: str) -> Response:
    return Response(200, text.encode(errors="replace"), f"{_TYPES[kind]}; charset=utf-8")


def _text(status: int, text: str) -> Response:
    return Response(status, text.encode(errors="replace"), "text/plain; charset=utf-8")
