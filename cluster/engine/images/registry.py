"""A registry client for the "Pull" part of the OCI distribution specification."""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
from collections.abc import AsyncIterator, Callable, Mapping, Sequence
from dataclasses import replace
from email.utils import mktime_tz, parsedate_tz
from typing import BinaryIO
from urllib.parse import urlencode

from actors.backoff import exponential_s
from actors.seams import Seams
from cluster.engine.images import challenge, documents, file_locks, http
from cluster.engine.images.documents import Descriptor
from cluster.engine.images.http import RequestFailed, StreamedResponse
from cluster.engine.images.settings import Endpoint
from cluster.engine.images.store import ImageStore
from cluster.engine.interface.images import Credentials
from cluster.machinery.image_names import Reference, is_digest

_ACCEPT = ", ".join([*documents.INDEXES, *documents.MANIFESTS])
_ERROR_SIZE_BYTES_MAX = 64 << 10
_TOKEN_SIZE_BYTES_MAX = 1 << 20
_MESSAGE_LENGTH_MAX = 300

RETRIES = 4
DELAY_S_MAX = 30.0
"""A longer Retry-After fails the pull, which leaves the waiting to the kubelet's back-off."""
_FIRST_DELAY_S, _RESUME_DELAY_S = 0.5, 0.1
_TRANSIENT = (408, 429, 500, 502, 503, 504)
_WRONG_METHOD = (400, 404, 405)
"""The responses of a token server that supports only the other one of GET and POST."""
_CHALLENGES_MAX = 3
_DENIED = "pull access denied, repository does not exist or may require authorization"


class RegistryError(Exception):
    """The registry rejected a request."""


class RepositoryClient:
    """A client for one repository, endpoint and user. It caches its tokens."""

    def __init__(
        self,
        seams: Seams,
        at: Endpoint,
        name: Reference,
        credentials: Credentials | None,
        retries: int = RETRIES,
    ) -> None:
        self._seams, self._at, self._name = seams, at, name
        self._credentials, self._retries = credentials, retries
        self._authorizations: dict[str, str] = {}
        """The Authorization header for the registry and each target of a redirect, by origin."""
        self._manifests: dict[str, bytes] = {}
        self.has_responded = False

    async def resolve(self) -> str:
        """Return the image's digest, if the registry grants access. Raises RegistryError."""
        try:
            return await self._resolve()
        except http.NotTls:
            if not (self._at.tls and self._at.is_tls_optional):
                raise
        self._at = replace(self._at, tls=False)
        return await self._resolve()

    async def _resolve(self) -> str:
        """Prefer HEAD, which Docker Hub does not count as a pull."""
        target = self._target("manifests", self._name.wanted)
        async with self._authorized(target, {"accept": _ACCEPT}, "HEAD") as response:
            digest = self._name.digest or response.headers.get("docker-content-digest", "")
            if response.status == 200 and is_digest(digest):
                return digest
            if response.status in _TRANSIENT:
                raise await self._error(response)
        # Some registries lack HEAD or the header, and only the response to a GET explains an error.
        return documents.digest_of(await self.manifest(self._name.wanted))

    async def manifest(self, wanted: str) -> bytes:
        """Get a manifest by tag or digest, and verify the digest. Raises RegistryError."""
        if wanted in self._manifests:
            return self._manifests[wanted]
        async with self._get(self._target("manifests", wanted), {"accept": _ACCEPT}) as response:
            data = await response.body(documents.DOCUMENT_SIZE_BYTES_MAX)
        if data.lstrip().startswith(b"<"):
            cause = f"{response.source.authority} sent a web page instead of a manifest"
            raise RegistryError(
                f"{self._name}: not found: {cause}; check the address and the proxy"
            )
        digest = documents.digest_of(data)
        if is_digest(wanted) and digest != wanted:
            raise RegistryError(f"the manifest {wanted} was received with digest {digest}")
        self._manifests[digest] = data
        return data

    async def fetch(
        self, blob: Descriptor, store: ImageStore, on_read: Callable[[int], None]
    ) -> None:
        """Download a blob into the store, resuming any partial download.

        Raises RegistryError or BadImage.
        """
        with await file_locks.acquire(store.part_path(blob.digest), self._seams.clock) as part:
            if store.has(blob.digest):  # Another pull on this host finished first.
                os.unlink(part.name)
                on_read(blob.size_bytes)
                return
            await self._download(blob, part, on_read)
            await asyncio.to_thread(store.finish_part, blob)

    async def _download(
        self, blob: Descriptor, part: BinaryIO, on_read: Callable[[int], None]
    ) -> None:
        """Complete a partial download. Only attempts without progress count as retries."""
        failures, most_bytes = 0, part.seek(0, os.SEEK_END)
        while True:
            try:
                return await self._append(blob, part, on_read)
            except RequestFailed as error:
                size_bytes = part.seek(0, os.SEEK_END)
                failures = 0 if size_bytes > most_bytes else failures + 1
                most_bytes = max(most_bytes, size_bytes)
                if failures > self._retries:
                    raise RegistryError(f"blob {blob.digest}: {error}") from None
            if failures:
                await self._seams.clock.sleep(exponential_s(failures, _RESUME_DELAY_S, DELAY_S_MAX))

    async def _append(
        self, blob: Descriptor, part: BinaryIO, on_read: Callable[[int], None]
    ) -> None:
        have = part.seek(0, os.SEEK_END)
        if have >= blob.size_bytes:
            return
        headers = {"range": f"bytes={have}-"} if have else {}
        async with self._get(self._target("blobs", blob.digest), headers) as response:
            # A registry that ignores the Range header repeats the stored bytes. They are kept, so
            # that another interruption loses no progress.
            repeated_bytes = have if response.status == 200 else 0
            async for received in response.chunks():
                chunk = received[repeated_bytes:]
                repeated_bytes = max(0, repeated_bytes - len(received))
                have += len(chunk)
                if have > blob.size_bytes:
                    part.truncate(0)
                    raise RegistryError(f"blob {blob.digest} is longer than announced")
                part.write(chunk)
                on_read(len(chunk))
        part.flush()
        if have < blob.size_bytes:
            raise RequestFailed("the blob is shorter than announced")

    def _target(self, kind: str, key: str) -> str:
        path = f"{self._at.api_path}/{self._name.repository}/{kind}/{key}"
        return f"{path}?{urlencode({'ns': self._at.upstream})}" if self._at.upstream else path

    @contextlib.asynccontextmanager
    async def _get(
        self, target: str, headers: Mapping[str, str]
    ) -> AsyncIterator[StreamedResponse]:
        """Yield a successful response."""
        async with self._authorized(target, headers, "GET") as response:
            if response.status not in (200, 206):
                raise await self._error(response)
            yield response

    @contextlib.asynccontextmanager
    async def _authorized(
        self, target: str, headers: Mapping[str, str], method: str
    ) -> AsyncIterator[StreamedResponse]:
        """Yield a response, after meeting one challenge of each server on the way."""
        if self._credentials is not None and self._credentials.registry_token:
            token = self._credentials.registry_token
            self._authorizations.setdefault(self._at.origin, f"Bearer {token}")
        challengers: set[str] = set()
        while True:
            request = self._request(self._at, target, headers, method, self._authorizations)
            async with request as response:
                server = response.source
                offered = challenge.parse(response.headers.get("www-authenticate", ""))
                may_retry = server.origin not in challengers and len(challengers) < _CHALLENGES_MAX
                if response.status != 401 or not offered.scheme or not may_retry:
                    yield response
                    return
            challengers.add(server.origin)
            self._authorizations[server.origin] = await self._authenticate(server, offered)

    @contextlib.asynccontextmanager
    async def _request(
        self,
        at: Endpoint,
        target: str,
        headers: Mapping[str, str],
        method: str,
        authorizations: Mapping[str, str],
        body: bytes = b"",
    ) -> AsyncIterator[StreamedResponse]:
        """Send a request, and repeat it while the server is throttling or failing."""
        clock = self._seams.clock
        network = self._seams.network
        for attempt in range(self._retries + 1):
            async with http.request(
                network, at, target, headers, method, authorizations=authorizations, body=body
            ) as response:
                self.has_responded = True
                retry_after = response.headers.get("retry-after", "")
                wait_s = retry_delay_s(response.status, retry_after, attempt, clock.wall())
                if wait_s is None or attempt == self._retries:
                    yield response
                    return
            await clock.sleep(wait_s)

    async def _authenticate(self, server: Endpoint, offered: challenge.Challenge) -> str:
        """Return the Authorization header that meets a challenge. Raises RegistryError."""
        # The target of a redirect chooses its own token server, so it must not get the password.
        credentials = self._credentials if server.origin == self._at.origin else None
        if offered.scheme == "basic":
            if credentials is None:
                raise RegistryError(self._denied("401 Unauthorized: no basic auth credentials"))
            return challenge.basic(credentials)
        path = f"{self._at.api_path}/{self._name.repository}"
        scope = f"repository:{path.partition('/v2/')[2]}:pull"
        try:
            requests = challenge.token_requests(offered, scope, credentials)
            return f"Bearer {await self._fetch_token(requests)}"
        except ValueError as error:
            raise RegistryError(f"failed to authorize: failed to fetch a token: {error}") from None

    async def _fetch_token(self, requests: Sequence[challenge.TokenRequest]) -> str:
        """Return the token from the first request that the server supports. Raises ValueError."""
        failures = []
        for request in requests:
            url = request.url
            if self._at.tls and not url.secure and (request.authorization or request.form):
                raise ValueError("the registry requires sending the password in plain text")
            at = replace(self._at, host=url.host, port=url.port, tls=url.secure, path="")
            headers = {"accept": "application/json"}
            if request.form:
                headers["content-type"] = "application/x-www-form-urlencoded"
            method = "POST" if request.form else "GET"
            async with self._request(
                at, url.target, headers, method, {at.origin: request.authorization}, request.form
            ) as response:
                if response.status == 200:
                    return challenge.token(await response.body(_TOKEN_SIZE_BYTES_MAX))
                failures.append(await self._describe(response))
            # After an expired refresh token, the password or anonymous access may still work.
            is_expired = method == "POST" and response.status == 401
            if response.status not in _WRONG_METHOD and not is_expired:
                break
        raise ValueError("; ".join(dict.fromkeys(failures)))

    async def _error(self, response: StreamedResponse) -> RegistryError:
        if response.status == 404:
            return RegistryError(f"{self._name}: not found")
        return RegistryError(await self._describe(response))

    async def _describe(self, response: StreamedResponse) -> str:
        """Describe an error response with the words of other runtimes, which tools parse."""
        text = f"{response.source.authority} returned {http.describe_status(response.status)}"
        with contextlib.suppress(RequestFailed):
            if message := _message(await response.body(_ERROR_SIZE_BYTES_MAX)):
                text += f": {message}"
        return self._denied(text) if response.status in (401, 403) else text

    def _denied(self, cause: str) -> str:
        return f"{_DENIED}: {self._name.name}: {cause}"


def _message(body: bytes) -> str:
    """Return the registry's error message, such as a rate limit, on one line, or ""."""
    try:
        first = json.loads(body)["errors"][0]
        text = f"{str(first.get('code', '')).lower()}: {first.get('message', '')}".strip(": ")
    except (ValueError, LookupError, TypeError, AttributeError, RecursionError):
        return ""
    return "".join(each if each.isprintable() else " " for each in text)[:_MESSAGE_LENGTH_MAX]


# The following code decides whether and when to retry a request that a registry rejected.


def retry_delay_s(status: int, retry_after: str, attempt: int, wall_s: float) -> float | None:
    """Return the delay before the next request, or None for no retry. `attempt` starts at 0."""
    if status not in _TRANSIENT:
        return None
    requested_s = _requested_s(retry_after.strip(), wall_s)
    if requested_s is None:
        return exponential_s(attempt + 1, _FIRST_DELAY_S, DELAY_S_MAX)
    return max(requested_s, 0.0) if requested_s <= DELAY_S_MAX else None


def _requested_s(retry_after: str, wall_s: float) -> float | None:
    """Parse a Retry-After header, which is a number of seconds or an HTTP date."""
    if retry_after.isdecimal():
        return float(retry_after)
    try:
        date = parsedate_tz(retry_after)
        return mktime_tz(date) - wall_s if date else None
    except (ValueError, OverflowError):
        return None
