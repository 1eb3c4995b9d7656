"""Serves the node's log files at `GET /logs/`, as upstream's kubelet serves /var/log."""

from __future__ import annotations

import html
import os
from collections.abc import AsyncIterator
from pathlib import Path
from urllib.parse import quote

from cluster.kubelet.serving.http_server import Response, once

PREFIX = "/logs/"
_PIECE_BYTES = 1 << 16


def answer(folder: str, path: str) -> Response:
    """Serve a log file or a directory listing. Paths outside `folder` are not accessible."""
    root = Path(folder).resolve()
    found = Path(root, path.removeprefix(PREFIX)).resolve()
    if not found.is_relative_to(root) or not found.exists():
        return Response(404, once(b"404 page not found\n"))
    if found.is_dir():
        return Response(200, once(_listing(found)), "text/html; charset=utf-8")
    return Response(200, _pieces(found), "text/plain; charset=utf-8")


def _listing(folder: Path) -> bytes:
    names = sorted(f"{each.name}/" if each.is_dir() else each.name for each in folder.iterdir())
    links = "".join(f'<a href="{quote(name)}">{html.escape(name)}</a>\n' for name in names)
    return f"<!doctype html>\n<pre>\n{links}</pre>\n".encode()


async def _pieces(path: Path) -> AsyncIterator[bytes]:
    """Yield a file's contents in chunks, stopping at its initial size because logs keep growing."""
    with path.open("rb") as file:
        left = os.fstat(file.fileno()).st_size
        while left > 0 and (piece := file.read(min(left, _PIECE_BYTES))):
            left -= len(piece)
            yield piece
