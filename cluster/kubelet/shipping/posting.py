"""Posts logs and metrics to a collector, with retries."""

from __future__ import annotations

import asyncio
import logging
import ssl
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Any
from urllib.parse import urlsplit

from actors.seams import Clock, Network
from actors.tls import public_context
from cluster.http.client import Url, fetch

log = logging.getLogger(__name__)

_RESPONSE_SIZE_BYTES_MAX = 10 * 1024
_RETRY_MAX_S, _TIMEOUT_S = 60.0, 30.0
_PASSING = frozenset({408, 429})
"""The client errors that are worth retrying."""


class PostRejected(OSError):
    """The collector returned an error. If `is_final` is set, a retry would fail too."""

    def __init__(self, url: str, status: int, text: bytes) -> None:
        super().__init__(f"{url} returned {status}: {text[:200]!r}")
        self.is_final = 400 <= status < 500 and status not in _PASSING


@dataclass(frozen=True)
class Target:
    """The HTTP or HTTPS endpoint of a collector.

    Its certificate is verified against `ca` if set, and against the system's CAs otherwise.
    """

    url: str
    form: str
    headers: Mapping[str, str] = field(default_factory=dict)
    ca: str = ""
    period_s: float = 1.0

    @classmethod
    def of_config(
        cls, config: Mapping[str, Any], setting: str, forms: Collection[str], period_s: float
    ) -> Target:
        """Parse a collector's settings, `{url, format, headers, ca, period_s}`.

        The default format is the first entry of `forms`. Invalid settings raise a ValueError that
        names `setting`.
        """
        form, url = str(config.get("format", next(iter(forms)))), str(config.get("url", ""))
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https") or not parts.hostname:
            raise ValueError(f"{setting}: {url!r} is not an http or https URL")
        if form not in forms:
            raise ValueError(f"{setting}: unknown format {form!r}: {' or '.join(forms)}")
        headers, ca = dict(config.get("headers") or {}), str(config.get("ca") or "")
        period_s = float(config.get("period_s", period_s))
        if period_s <= 0:
            raise ValueError(f"{setting}: period_s must be more than 0")
        return cls(url, form, headers, ca, period_s)


class Sender:
    def __init__(self, network: Network, target: Target) -> None:
        self._network, self._target = network, target
        self._tls = (
            ssl.create_default_context(cafile=target.ca) if target.ca else public_context("")
        )

    async def post(self, body: bytes, headers: Mapping[str, str]) -> None:
        """Post a body to the collector.

        Raises PostRejected if the collector returns an error, and OSError or TimeoutError if the
        outcome is unknown.
        """
        sent = {"user-agent": "raykube", "accept": "*/*", **headers, **self._target.headers}
        async with asyncio.timeout(_TIMEOUT_S):
            response = await fetch(
                self._network,
                Url.parse(self._target.url),
                method="POST",
                headers=sent.items(),
                body=body,
                tls=self._tls,
                keep_bytes=_RESPONSE_SIZE_BYTES_MAX,
            )
        if not 200 <= response.status < 300:
            raise PostRejected(self._target.url, response.status, response.body)


async def repeat(clock: Clock, ship: Callable[[], Awaitable[bool]], period_s: float) -> None:
    """Call `ship` every `period_s`, forever, backing off after failures.

    If `ship` returns True, it is called again immediately.
    """
    wait_s = period_s
    while True:
        try:
            wait_s = 0.0 if await ship() else period_s
        except (OSError, TimeoutError) as error:
            wait_s = min(_RETRY_MAX_S, max(1.0, 2 * wait_s))
            log.warning("failed to send, retrying in %g s: %r", wait_s, error)
        await clock.sleep(wait_s)
