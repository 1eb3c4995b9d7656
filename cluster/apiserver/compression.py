"""Compresses large responses for clients that accept gzip, such as kubectl and client-go."""

from __future__ import annotations

import asyncio
import gzip
from concurrent.futures import ThreadPoolExecutor

from cluster.http.messages import Request, Response

LEAST_BYTES = 128 * 1024
LEVEL = 1
"""The fastest level."""
_aside = ThreadPoolExecutor(1, "compression")


async def compressed(request: Request, response: Response) -> Response:
    """Compress a response in a thread, so that other requests continue."""
    if response.size_bytes <= LEAST_BYTES or response.passed_on or not _accepts(request):
        return response
    loop = asyncio.get_running_loop()
    body = await loop.run_in_executor(_aside, lambda: gzip.compress(response.whole, LEVEL, mtime=0))
    headers = {**response.headers, "Content-Encoding": "gzip", "Vary": "Accept-Encoding"}
    return Response(response.status, body, response.content_type, headers)


def _accepts(request: Request) -> bool:
    encodings = request.headers.get("accept-encoding", "").split(",")
    return "gzip" in map(str.strip, encodings)
