"""`/statusz` and `/flagz`, which show a component's version and settings.

The response is plain text unless the client accepts
`application/json;as=Statusz;v=v1beta1;g=config.k8s.io`.
"""

from __future__ import annotations

import json
import platform
import time
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from cluster.http.accept import MediaType, parse_accept
from cluster.http.messages import Request, Response
from cluster.machinery import meta, status
from cluster.machinery.codec import json_codec, yaml_codec
from cluster.machinery.meta import Object
from cluster.machinery.release import MAJOR, MINOR, RELEASE

Encode = Callable[[Any], bytes]
GROUP = "config.k8s.io"
DEPRECATED, NEWEST = VERSIONS = ("v1alpha1", "v1beta1")
ENCODINGS: Mapping[str, Encode] = {
    "application/json": json_codec.encode,
    "application/yaml": yaml_codec.encode,
}
TEXT = "text/plain"
AS_TEXT = (TEXT, "text/*", "*/*")
PATHS = ("/flagz", "/statusz")
SECRET = frozenset({"password", "token"})
HIDDEN = "[REDACTED]"
_NOTE = (
    "\n{} {}\nWarning: This endpoint is not meant to be machine parseable, has no formatting "
    "compatibility guarantees and is for debugging purposes only.\n"
)


class ZPages:
    """Serves `/statusz` and `/flagz` for a component.

    `wall` is the component's start time, `paths` lists its other endpoints, and `settings` is its
    configuration.
    """

    def __init__(
        self,
        component: str,
        settings: Mapping[str, Any],
        paths: Iterable[str],
        wall: Callable[[], float],
    ) -> None:
        self._component, self._wall, self._started_s = component, wall, wall()
        self._paths = sorted({f"/{path.split('/')[1]}" for path in (*paths, *PATHS)})
        self._flags = {name: _shown(name, value) for name, value in sorted(settings.items())}

    def answer(self, request: Request) -> Response | None:
        """Respond to a request for `/statusz` or `/flagz`. Returns None for other paths.

        The status is 406 if the client accepts none of the supported formats.
        """
        kind = {"/statusz": "Statusz", "/flagz": "Flagz"}.get(request.path.rstrip("/"))
        if kind is None:
            return None
        wanted = _wanted(request.headers.get("accept", ""), kind)
        if wanted.name == TEXT:
            text = self._status_text() if kind == "Statusz" else self._flags_text()
            return Response(200, text.encode(), f"{TEXT}; charset=utf-8")
        version = wanted.parameter("v")
        found = {"kind": kind, "apiVersion": f"{GROUP}/{version}", **self._content(kind)}
        response = Response(200, ENCODINGS[wanted.name](found), wanted.name)
        if version == DEPRECATED:
            text = f"This version of the {kind.lower()} endpoint is deprecated."
            response.headers["Warning"] = f'299 - "{text} Please use a newer version."'
        return response

    def _content(self, kind: str) -> Object:
        metadata = {"name": self._component}
        if kind == "Flagz":
            return {"metadata": metadata, "flags": self._flags}
        return {
            "metadata": metadata,
            "startTime": meta.format_time(self._started_s),
            "uptimeSeconds": self._uptime_s,
            "goVersion": "",
            "binaryVersion": RELEASE.removeprefix("v"),
            "emulationVersion": f"{MAJOR}.{MINOR}",
            "paths": self._paths,
        }

    @property
    def _uptime_s(self) -> int:
        return max(0, int(self._wall() - self._started_s))

    def _status_text(self) -> str:
        minutes, seconds = divmod(self._uptime_s, 60)
        started = time.strftime("%a %b %e %H:%M:%S UTC %Y", time.gmtime(self._started_s))
        lines = {
            "Started": started,
            "Up": f"{minutes // 60} hr {minutes % 60:02d} min {seconds:02d} sec",
            "Python version": platform.python_version(),
            "Binary version": RELEASE.removeprefix("v"),
            "Emulation version": f"{MAJOR}.{MINOR}",
            "Paths": " ".join(self._paths),
        }
        return _NOTE.format(self._component, "statusz") + _lines(lines)

    def _flags_text(self) -> str:
        return _NOTE.format(self._component, "flagz") + _lines(self._flags)


def _lines(found: Mapping[str, str]) -> str:
    return "".join(f"{name}: {value}\n" for name, value in found.items())


def _wanted(accept: str, kind: str) -> MediaType:
    """Return the first supported media type in an Accept header.

    Plain `application/json` is not supported, because it does not specify a version.
    """
    for clause in parse_accept(accept) if accept.strip() else (MediaType(TEXT),):
        if clause.name in AS_TEXT and not clause.parameter("as"):
            return MediaType(TEXT)
        named = tuple(map(clause.parameter, ("as", "g")))
        is_known = named == (kind, GROUP) and clause.parameter("v") in VERSIONS
        if clause.name in ENCODINGS and is_known:
            return clause
    raise status.not_acceptable([*ENCODINGS, TEXT])


def _shown(name: str, value: Any) -> str:
    """Format a setting as text. Secrets are redacted, but file names are shown."""
    hidden = _without_secrets(name, value)
    return hidden if isinstance(hidden, str) else json.dumps(hidden, default=str, sort_keys=True)


def _without_secrets(name: str, value: Any) -> Any:
    if isinstance(value, Mapping):
        return {key: _without_secrets(key, each) for key, each in value.items()}
    if isinstance(value, list | tuple):
        return [_without_secrets(name, each) for each in value]
    if isinstance(value, str) and value and (name in SECRET or "PRIVATE KEY" in value):
        return HIDDEN
    return value
