"""Downloads with limits on size and time, and their checksums. Failures raise OSError."""

from __future__ import annotations

import hashlib
import http.client
import time
import urllib.error
import urllib.request

BYTES_MAX = 256 << 20
TIMEOUT_S = 900.0
IDLE_TIMEOUT_S = 20


class BoundedBuffer:
    def __init__(self, bytes_max: int = BYTES_MAX) -> None:
        self.content = bytearray()
        self._bytes_max = bytes_max
        self._deadline_s = time.monotonic() + TIMEOUT_S

    def write(self, chunk: bytes) -> None:
        if len(self.content) + len(chunk) > self._bytes_max:
            raise OSError(f"the response is larger than {self._bytes_max} bytes")
        if time.monotonic() > self._deadline_s:
            raise TimeoutError(f"the download took more than {TIMEOUT_S:g} s")
        self.content += chunk


def fetch(url: str, bytes_max: int = BYTES_MAX) -> bytes:
    buffer = BoundedBuffer(bytes_max)
    try:
        request = urllib.request.Request(url, headers={"User-Agent": "raykube"})
        with urllib.request.build_opener().open(request, timeout=IDLE_TIMEOUT_S) as response:
            while chunk := response.read1(1 << 20):
                buffer.write(chunk)
    except (OSError, ValueError, http.client.HTTPException) as error:
        if isinstance(error, urllib.error.HTTPError):
            error.close()
        raise OSError(f"GET {url}: {error}") from None
    return bytes(buffer.content)


def verify(name: str, content: bytes | bytearray, sha256: str) -> None:
    actual = hashlib.sha256(content).hexdigest()
    if actual != sha256.lower():
        raise OSError(f"the SHA-256 checksum of {name} is {actual}, expected {sha256}")
