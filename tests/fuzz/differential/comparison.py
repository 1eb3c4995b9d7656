"""Finds the differences between raykube's and the peer's response to one request."""

from __future__ import annotations

import ipaddress
import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from fuzz.differential.kinds import Object
from fuzz.differential.scenarios import Request, editable, merge_patch
from fuzz.differential.values import NODE_PORTS

from cluster.machinery.apply import sets

ABSENT = "<absent>"
STATE_ASPECTS = ("outcome", "object", "managedFields", "write")
"""After such a difference the servers may hold different objects."""

_UID = re.compile(r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}")
_SERVER_TIME = re.compile(r"20(2[2-9]|[3-9]\d)-\d\d-\d\dT\d\d:\d\d:\d\dZ")  # Ours end in 2021.
_TOKEN_VOLUME = re.compile(r"kube-api-access-\w{5}")
_IPV4 = re.compile(r"\b\d+\.\d+\.\d+\.\d+\b")
_NODE_PORT = re.compile(r'(odePort": ?)(3[012]\d\d\d)\b')
_VERSION = re.compile(r'("resourceVersion": ?)"\d+"')
_SUBSCRIPT = re.compile(r"\[[^]]*\]|k:\{.*?\}|v:[^.]*")
_POD_SPEC = re.compile(r"^(spec\.)?(jobTemplate\.spec\.)?template\.spec\.")
_QUOTED = re.compile(r'"[^"]*"|\d+')


@dataclass(frozen=True)
class Response:
    """`wrote`: whether the resourceVersion changed, if the object existed before."""

    code: int
    body: Object
    warnings: tuple[str, ...] = ()
    wrote: bool | None = None
    scaled: Object | None = None
    """The stored object after a write to `/scale`, whose response shows only a Scale."""

    @property
    def succeeded(self) -> bool:
        return self.code < 300

    @property
    def causes(self) -> list[dict[str, str]]:
        return list((self.body.get("details") or {}).get("causes") or ())


@dataclass(frozen=True)
class Difference:
    """`place` is a field's path, or says in another way what differs within the aspect."""

    kind: str
    request: Request
    aspect: str
    place: str
    ours: str
    peer: str
    stored: Object | None = None
    """The peer's object before the request."""
    is_announced: bool = False
    """Whether raykube correctly warned that Kubernetes rejects the request."""

    @property
    def change(self) -> Any:
        """Return the request's body. For an update, return only what differs from `stored`."""
        request = self.request
        if request.verb == "update" and request.subresource != "scale" and self.stored:
            return merge_patch(editable(self.stored), request.body)
        return request.body

    @property
    def group(self) -> str:
        """Return a name that differences with the same cause usually share."""
        place = _SUBSCRIPT.sub("[]", self.place)
        if self.aspect == "status":
            return f"status: {self.request.verb} {place}"
        if _POD_SPEC.match(place):
            return f"{self.aspect}: pod template {_POD_SPEC.sub('', place)}"
        kind = "any kind" if place.startswith("metadata") else self.kind
        return f"{self.aspect}: {'/'.join(filter(None, [kind, self.request.subresource]))} {place}"


def masked(service_network: ipaddress.IPv4Network, name_prefix: str, text: str) -> str:
    """Replace the values that each server allocates itself in the text of a response."""

    def address(match: re.Match[str]) -> str:
        try:
            return "<ip>" if ipaddress.ip_address(match[0]) in service_network else match[0]
        except ValueError:
            return match[0]

    if name_prefix:
        suffix = rf'(?<="{re.escape(name_prefix[:58])})[bcdfghjklmnp-tv-z24-9]{{5}}(?=\\?")'
        text = re.sub(suffix, "<random>", text)
    text = _SERVER_TIME.sub("<now>", _UID.sub("<uid>", text))
    text = _VERSION.sub(r'\1"<version>"', _TOKEN_VOLUME.sub("kube-api-access", text))
    text = _NODE_PORT.sub(lambda m: m[0] if int(m[2]) in NODE_PORTS else f"{m[1]}30000", text)
    return _IPV4.sub(address, text)


def compare(
    kind: str, request: Request, ours: Response, peer: Response, stored: Object | None = None
) -> list[Difference]:
    """Compare two masked responses."""
    is_announced = not peer.succeeded and any(": Kubernetes rejects " in w for w in ours.warnings)
    return [
        Difference(kind, request, *found, stored, is_announced) for found in _compare(ours, peer)
    ]


def _compare(ours: Response, peer: Response) -> Iterator[tuple[str, str, str, str]]:
    if ours.succeeded != peer.succeeded:
        failure = peer if ours.succeeded else ours
        fields = sorted(cause.get("field", "") for cause in failure.causes)
        place = fields[0] if fields else _QUOTED.sub("_", failure.body.get("message", ""))[-60:]
        yield "outcome", f"{place} ({ours.code}, peer {peer.code})", _summary(ours), _summary(peer)
        return
    if (ours.code, ours.body.get("reason")) != (peer.code, peer.body.get("reason")) and (
        ours.code != peer.code or not ours.succeeded
    ):
        yield "status", f"{ours.code}, peer {peer.code}", _summary(ours), _summary(peer)
        return
    if ours.succeeded:
        differences = list(_compare_objects(ours.body, peer.body))
        yield from differences
        yield from _compare_objects(ours.scaled or {}, peer.scaled or {})
        # A change of ownership on only one server is already reported, and implies a write there.
        if ours.wrote != peer.wrote and all(each[0] != "managedFields" for each in differences):
            yield "write", "new resourceVersion", str(ours.wrote), str(peer.wrote)
    else:
        yield from _compare_failures(ours, peer)
    for text in sorted(set(ours.warnings) ^ set(peer.warnings)):
        sides = (text, ABSENT) if text in ours.warnings else (ABSENT, text)
        yield "warning", _QUOTED.sub("_", text)[:90], *sides


def _summary(response: Response) -> str:
    message = "" if response.succeeded else str(response.body.get("message"))
    return " ".join(f"{response.code} {message.split(' is invalid: ', 1)[-1]}".split())


def _compare_failures(ours: Response, peer: Response) -> Iterator[tuple[str, str, str, str]]:
    mine, theirs = (
        {(c.get("field", ""), c.get("reason", "")): c.get("message", "") for c in each.causes}
        for each in (ours, peer)
    )
    for key in sorted(mine.keys() ^ theirs.keys()):
        side = "only ours" if key in mine else "only peer"
        yield "cause", f"{key[0]} {key[1]} ({side})", _summary(ours), _summary(peer)
    if mine.keys() == theirs.keys():
        messages = [
            sorted(c.get("message", "") for c in each.causes) or [each.body.get("message", "")]
            for each in (ours, peer)
        ]
        if set(messages[0]) != set(messages[1]):
            place = next((key[0] for key in mine if mine[key] != theirs[key]), "")
            yield "wording", place, _summary(ours), _summary(peer)


def _compare_objects(ours: Object, peer: Object) -> Iterator[tuple[str, str, str, str]]:
    (mine, my_owners), (theirs, their_owners) = _split(ours), _split(peer)
    for found in _differing(mine, theirs, ""):
        yield "object", *found
    repeated = [str(_has_repeated_manager(each)) for each in (ours, peer)]
    if repeated[0] != repeated[1]:
        yield "managedFields", "repeated manager", repeated[0], repeated[1]
    if my_owners and not their_owners:
        yield "managedFields", "all", "present", ABSENT
    elif their_owners and not my_owners:
        yield "managedFields", "all", ABSENT, "present"
    else:
        for path in sorted({path for _, path in my_owners ^ their_owners}):
            mine_only, theirs_only = (
                ", ".join(sorted(owner for owner, each in side if each == path)) or ABSENT
                for side in (my_owners - their_owners, their_owners - my_owners)
            )
            yield "managedFields", path, mine_only, theirs_only


def _owner(entry: Object) -> str:
    names = ("manager", "operation", "apiVersion", "subresource")
    return " ".join(entry[name] for name in names if name in entry)


def _has_repeated_manager(obj: Object) -> bool:
    entries = (obj.get("metadata") or {}).get("managedFields") or ()
    return len(set(map(_owner, entries))) < len(entries)


def _split(obj: Object) -> tuple[Object, set[tuple[str, str]]]:
    """Return the object without managedFields, and its pairs of owner and path."""
    metadata = dict(obj.get("metadata") or {})
    owners = set()
    for entry in metadata.pop("managedFields", None) or ():
        owner = _owner(entry)
        for path in sets.paths(entry.get("fieldsV1") or {}):
            owners.add((owner, ".".join(step.removeprefix("f:") for step in path)))
    return {**obj, "metadata": metadata}, owners


def _differing(ours: Any, peer: Any, path: str) -> Iterator[tuple[str, str, str]]:
    if isinstance(ours, dict) and isinstance(peer, dict):
        for name in sorted(ours.keys() | peer.keys()):
            below = f"{path}.{name}" if path else name
            yield from _differing(ours.get(name, ABSENT), peer.get(name, ABSENT), below)
    elif isinstance(ours, list) and isinstance(peer, list) and len(ours) == len(peer):
        for index, pair in enumerate(zip(ours, peer, strict=True)):
            yield from _differing(*pair, f"{path}[{index}]")
    elif ours != peer or isinstance(ours, bool) != isinstance(peer, bool):
        texts = [ABSENT if v == ABSENT else json.dumps(v, sort_keys=True) for v in (ours, peer)]
        yield path, texts[0], texts[1]
