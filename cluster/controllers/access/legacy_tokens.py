"""Invalidates unused legacy service account tokens, and later deletes their Secrets.

This applies only to auto-generated tokens, which are listed in their ServiceAccount, and only if no
pod uses them. The API server records the date of each token's last use, and the date on which
tracking began.
"""

from __future__ import annotations

import datetime
from collections.abc import Iterable, Sequence

from cluster.controllers.framework import Context, Controller, Result, Watch
from cluster.controllers.removal import remove
from cluster.machinery import meta, pod_references
from cluster.machinery.meta import Object

TYPE = "kubernetes.io/service-account-token"
ACCOUNT = "kubernetes.io/service-account.name"
TRACKING = "kube-system/kube-apiserver-legacy-service-account-token-tracking"
LAST_USED = "kubernetes.io/legacy-token-last-used"
INVALID_SINCE = "kubernetes.io/legacy-token-invalid-since"
LOOK_S = 86400.0


class LegacyTokenCleaner(Controller):
    """Cleans up unused legacy tokens after `config["legacy_token_period_s"]`, by default one
    year.
    """

    name = "legacy-serviceaccount-token-cleaner"
    account = "legacy-service-account-token-cleaner"

    def __init__(self, context: Context) -> None:
        super().__init__(context)
        self._period_s: float = context.config["legacy_token_period_s"]

    def watches(self) -> Sequence[Watch]:
        return [
            Watch("secrets", _of_type),
            Watch("serviceaccounts", lambda _: ()),
            Watch("pods", lambda _: ()),
            Watch("configmaps", self._all),
        ]

    def _all(self, found: Object) -> Iterable[str]:
        """Yield the keys of all token Secrets if `found` is the legacy token tracking ConfigMap."""
        if meta.key(found) == TRACKING:
            for secret in self.informers.of("secrets").list():
                yield from _of_type(secret)

    async def reconcile(self, key: str) -> Result | None:
        secret = self.informers.of("secrets").get(key)
        if secret is None or secret.get("type") != TYPE:
            return None
        now_s = self.clock.wall()
        if not self._unused(secret, now_s) or not self._concerns(secret):
            return Result(LOOK_S)
        labels = secret["metadata"].get("labels") or {}
        since_s = _day_s(labels.get(INVALID_SINCE))
        if since_s is None:
            today = datetime.datetime.fromtimestamp(now_s, datetime.UTC).strftime("%Y-%m-%d")
            await self._label(secret, today)
        elif since_s + self._period_s <= now_s:
            await remove(self.client, "secrets", secret, "the legacy token is invalid and unused")
            return None
        return Result(LOOK_S)

    def _concerns(self, secret: Object) -> bool:
        """Whether the Secret is auto-generated and no pod refers to it."""
        namespace, name = meta.namespace(secret), secret["metadata"]["name"]
        account = (secret["metadata"].get("annotations") or {}).get(ACCOUNT, "")
        found = self.informers.of("serviceaccounts").get(f"{namespace}/{account}") or {}
        if name not in [each.get("name") for each in found.get("secrets") or ()]:
            return False
        return not any(
            ("secrets", namespace, name) in pod_references.references(pod)
            for pod in self.informers.of("pods").list()
            if meta.namespace(pod) == namespace
        )

    def _unused(self, secret: Object, now_s: float) -> bool:
        """Whether a token has gone unused for the whole cleanup period.

        Only the time since the API server began to track token usage counts.
        """
        tracking = self.informers.of("configmaps").get(TRACKING) or {}
        times = [
            _day_s((tracking.get("data") or {}).get("since")),
            meta.parse_time(secret["metadata"]["creationTimestamp"]),
        ]
        used = (secret["metadata"].get("labels") or {}).get(LAST_USED)
        if used:
            times.append(_day_s(used))
        return all(time is not None and time + self._period_s <= now_s for time in times)

    async def _label(self, secret: Object, day: str) -> None:
        metadata = secret["metadata"]
        patch = {
            "metadata": {
                "resourceVersion": metadata["resourceVersion"],
                "labels": {INVALID_SINCE: day},
            }
        }
        await self.client.patch("secrets", metadata["name"], patch, metadata["namespace"])


def _of_type(secret: Object) -> Iterable[str]:
    return [meta.key(secret)] if secret.get("type") == TYPE else []


def _day_s(text: str | None) -> float | None:
    try:
        found = datetime.datetime.strptime(text or "", "%Y-%m-%d")
    except ValueError:
        return None
    return found.replace(tzinfo=datetime.UTC).timestamp()
