"""Runs kubelet credential provider plugins.

A plugin receives an image name and optionally a service account token, and returns registry
credentials. They are cached for as long as the response allows.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import logging
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from actors.seams import Clock
from cluster.client import Client, ClientError
from cluster.engine.interface.images import Credentials
from cluster.kubelet.images.credentials import fits
from cluster.kubelet.images.provider_config import API, Provider, TokenWish
from cluster.kubelet.images.verification import PullAccount, Source
from cluster.kubelet.pods.tokens import DEFAULT_S, Tokens
from cluster.machinery import durations
from cluster.machinery.image_names import Reference
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

log = logging.getLogger(__name__)


_TIMEOUT_S = 60.0
_KEPT_MAX = 1024


@dataclass(frozen=True)
class _Account:
    """The service account data sent to a plugin. `key` distinguishes accounts in the cache."""

    source: PullAccount | None = None
    token: str = ""
    annotations: Mapping[str, str] = field(default_factory=dict)
    key: str = ""


Auths = Mapping[str, Credentials]
"""Credentials by image pattern."""


class CredentialProviders:
    """Gets registry credentials from the credential provider plugins in `folder`."""

    def __init__(
        self,
        providers: Sequence[Provider],
        folder: str,
        clock: Clock,
        client: Client,
        tokens: Tokens,
    ) -> None:
        self._providers, self._folder, self._clock = providers, folder, clock
        self._client, self._tokens = client, tokens
        self._kept: dict[tuple[str, str, str], tuple[float, Auths]] = {}
        self._turns = {each.name: asyncio.Lock() for each in providers}

    async def find(self, name: Reference, pod: Object) -> list[tuple[Credentials, Source]]:
        """Return the credentials for an image. A plugin that fails is logged and skipped."""
        found: list[tuple[Credentials, Source]] = []
        for provider in self._providers:
            if any(fits(pattern, name) for pattern in provider.images):
                try:
                    found += await self._ask(provider, name, pod)
                except (OSError, ValueError, ApiError, ClientError) as error:
                    log.warning(
                        "credential provider %s failed for image %s: %s", provider.name, name, error
                    )
        return found

    def forget(self, pod_uid: str) -> None:
        self._tokens.forget(pod_uid)

    async def _ask(
        self, provider: Provider, name: Reference, pod: Object
    ) -> list[tuple[Credentials, Source]]:
        account = await self._account(provider.token, pod) if provider.token else _Account()
        if account is None:
            return []
        async with self._turns[provider.name]:  # Serialized, so that the next call hits the cache.
            auths = self._known(provider, name, account.key)
            if auths is None:
                auths = await self._run(provider, name, account)
        fitting = [where for where in auths if fits(where, name)]
        fitting.sort(key=len, reverse=True)
        return [(auths[where], account.source) for where in fitting]

    async def _account(self, wish: TokenWish, pod: Object) -> _Account | None:
        """Return the service account data to send to a plugin, or None to skip the plugin.

        Raises ApiError or ClientError.
        """
        name = (pod.get("spec") or {}).get("serviceAccountName")
        if not name:
            return None if wish.is_required else _Account()
        namespace = pod["metadata"]["namespace"]
        account = await self._client.get("serviceaccounts", name, namespace)
        notes = account["metadata"].get("annotations") or {}
        if any(key not in notes for key in wish.required):
            return None
        told = {key: notes[key] for key in (*wish.required, *wish.optional) if key in notes}
        answer = await self._tokens.get(pod, f"{DEFAULT_S} {wish.audience}")
        token = str(answer["status"]["token"])
        source = PullAccount(namespace, name, str(account["metadata"]["uid"]))
        key = json.dumps([vars(source), told, token if wish.by_token else ""], sort_keys=True)
        return _Account(source, token, told, hashlib.sha256(key.encode()).hexdigest())

    def _known(self, provider: Provider, name: Reference, account: str) -> Auths | None:
        now_s = self._clock.now()
        for place in _places(name).values():
            until_s, auths = self._kept.get((provider.name, place, account), (0.0, {}))
            if until_s > now_s:
                return auths
        return None

    async def _run(self, provider: Provider, name: Reference, account: _Account) -> Auths:
        request: Object = {"apiVersion": API, "kind": "CredentialProviderRequest"}
        request["image"] = name.name
        if account.token:
            request["serviceAccountToken"] = account.token
            request["serviceAccountAnnotations"] = dict(account.annotations)
        answer = json.loads(await self._execute(provider, json.dumps(request).encode()))
        auths = auths_of(answer, account.token, provider)
        given = answer.get("cacheDuration")
        keep_s = provider.keep_s if given is None else durations.seconds(str(given))
        place = _places(name).get(answer.get("cacheKeyType"))
        if place is None:
            raise ValueError(f"it returned an invalid cacheKeyType: {answer.get('cacheKeyType')!r}")
        if keep_s > 0:
            self._keep((provider.name, place, account.key), self._clock.now() + keep_s, auths)
        return auths

    def _keep(self, key: tuple[str, str, str], until_s: float, auths: Auths) -> None:
        now_s = self._clock.now()
        self._kept = {k: each for k, each in self._kept.items() if each[0] > now_s}
        if len(self._kept) >= _KEPT_MAX:
            self._kept.clear()
        self._kept[key] = until_s, auths

    async def _execute(self, provider: Provider, request: bytes) -> bytes:
        """Run a plugin and return its output. Raises OSError."""
        pipe = asyncio.subprocess.PIPE
        process = await asyncio.create_subprocess_exec(
            os.path.join(self._folder, provider.name),
            *provider.args,
            stdin=pipe,
            stdout=pipe,
            stderr=pipe,
            env={**os.environ, **provider.env},
        )
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                output, errors = await process.communicate(request)
        except TimeoutError:
            raise OSError(f"no response within {_TIMEOUT_S:g} s") from None
        finally:
            if process.returncode is None:
                process.kill()
                await process.wait()
        if process.returncode:
            told = errors.decode(errors="replace").strip()[-500:]
            raise OSError(f"exit status {process.returncode}: {told}")
        return output


def _places(name: Reference) -> dict[Any, str]:
    """Return an image's cache key for each `cacheKeyType`."""
    return {"Image": name.name, "Registry": name.registry, "Global": ""}


def auths_of(answer: Any, token: str, provider: Provider) -> Auths:
    """Parse a plugin's response. Raises ValueError."""
    if not isinstance(answer, dict) or answer.get("apiVersion") != API:
        raise ValueError(f"its output is not a CredentialProviderResponse of {API}")
    found = {}
    for where, each in (answer.get("auth") or {}).items():
        password = str(each.get("password") or "")
        if token and password == token and not (provider.token and provider.token.by_token):
            raise ValueError("it returned the token as a password, which requires cacheType: Token")
        found[str(where)] = Credentials(str(each.get("username") or ""), password)
    return found
