"""Indents JSON responses on request, and for browsers, curl and wget."""

from __future__ import annotations

import dataclasses

import orjson

from cluster.apiserver.negotiation import JSON
from cluster.http.messages import Request, Response
from cluster.machinery import limits
from cluster.machinery.codec import json_codec
from cluster.storage import offload

PROGRAMS = ("curl", "Wget", "Mozilla/5.0")
OBJECTS = ("/api", "/version")
"""Path prefixes whose responses are API objects. Other documents are not indented."""


def wanted(request: Request) -> bool:
    if request.parameter("pretty"):
        return request.flag("pretty")
    return request.headers.get("user-agent", "").startswith(PROGRAMS)


async def shown(request: Request, response: Response) -> Response:
    """Return the response, with its JSON indented if the client prefers that."""
    if not wanted(request) or not request.path.startswith(OBJECTS):
        return response
    plain = response.content_type.partition(";")[0] == JSON
    if response.passed_on or not plain or not response.size_bytes:
        return response
    large = response.size_bytes > offload.LARGE_BYTES or offload.is_large(response.whole)
    return await offload.compute_if(large, _indented, response)


def _indented(response: Response) -> Response:
    value = json_codec.loads(response.whole)
    if limits.indents_excessively(value):
        return response
    body = orjson.dumps(value, option=orjson.OPT_INDENT_2)
    return dataclasses.replace(response, body=body + b"\n", rest=())
