"""Requests, caches and renews the service account tokens of this node's pods."""

from __future__ import annotations

from dataclasses import dataclass

from actors.seams import Seams
from cluster.client import Client
from cluster.machinery.meta import Object

TOKENS = "serviceaccounts/token"
"""The kind of a volume's reference to a token. `reference` builds its name."""
OLD = 0.8
"""As in Kubernetes, a token is renewed after this fraction of its lifetime, or after a day."""
MAX_AGE_S = 24 * 3600.0
DEFAULT_S = 3600


def reference(source: Object) -> tuple[str, str]:
    """Return the key that identifies a projected serviceAccountToken by lifetime and audience."""
    seconds = source.get("expirationSeconds") or DEFAULT_S
    return TOKENS, f"{seconds} {source.get('audience') or ''}"


@dataclass(frozen=True, slots=True)
class _CachedToken:
    token: Object
    renew_s: float


class Tokens:
    """A cache of service account tokens. A pod's tokens are removed when the pod is deleted."""

    def __init__(self, client: Client, seams: Seams) -> None:
        self._client, self._seams = client, seams
        self._held: dict[str, dict[str, _CachedToken]] = {}

    async def get(self, pod: Object, name: str) -> Object:
        """Return a TokenRequest with a valid token. Raises ApiError or ClientError."""
        held = self._held.setdefault(pod["metadata"]["uid"], {})
        found = held.get(name)
        if found is None or found.renew_s <= self._seams.clock.wall():
            found = held[name] = await self._request(pod, name)
        return found.token

    def due_s(self, uid: str) -> float | None:
        """Return the earliest wall time at which one of a pod's tokens must be renewed."""
        return min((held.renew_s for held in self._held.get(uid, {}).values()), default=None)

    def expire(self, uid: str) -> None:
        """Make a pod's tokens due for renewal."""
        held = self._held.get(uid, {})
        for name, cached in held.items():
            held[name] = _CachedToken(cached.token, self._seams.clock.wall())

    def forget(self, uid: str) -> None:
        self._held.pop(uid, None)

    async def _request(self, pod: Object, name: str) -> _CachedToken:
        seconds, _, audience = name.partition(" ")
        metadata = pod["metadata"]
        bound = {"apiVersion": "v1", "kind": "Pod", "name": metadata["name"]}
        spec: Object = {
            "audiences": [audience] if audience else [],
            "expirationSeconds": int(seconds),
            "boundObjectRef": bound | {"uid": metadata["uid"]},
        }
        request = {"apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": spec}
        account = pod["spec"].get("serviceAccountName") or "default"
        answer = await self._client.create(
            "serviceaccounts", request, metadata["namespace"], subresource="token", name=account
        )
        now_s = self._seams.clock.wall()
        # The expiration timestamp is from the API server's clock, which may differ from ours.
        life_s = answer["spec"]["expirationSeconds"]
        jitter = self._seams.randomness.uniform(0.95, 1.0)
        return _CachedToken(answer, now_s + min(life_s * OLD, MAX_AGE_S) * jitter)
