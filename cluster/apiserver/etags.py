"""Conditional requests for documents that clients cache, such as discovery and OpenAPI."""

from __future__ import annotations

import hashlib

from cluster.http.messages import Request, Response


def of(body: bytes) -> str:
    return hashlib.sha256(body).hexdigest().upper()


def respond(request: Request, body: bytes, tag: str, content_type: str) -> Response:
    """Return the document with its ETag, or a 304 if the client already has this version."""
    headers = {"ETag": f'"{tag}"', "Vary": "Accept"}
    if f'"{tag}"' in request.headers.get("if-none-match", ""):
        return Response(304, b"", content_type, headers)
    return Response(200, body, content_type, headers)
