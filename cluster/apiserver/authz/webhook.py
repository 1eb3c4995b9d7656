"""The webhook authorizer: posts SubjectAccessReviews and caches the results."""

from __future__ import annotations

import logging
from collections.abc import Mapping
from typing import Any

from actors.seams import Seams
from cluster.apiserver.authz import selecting
from cluster.apiserver.authz.attributes import (
    ALLOW,
    DENY,
    NO_OPINION,
    NONE,
    Attributes,
    Decision,
)
from cluster.apiserver.authz.metrics import AuthorizationMetrics
from cluster.apiserver.remote import TIMEOUT_S, KubeconfigWebhook, RemoteError
from cluster.apiserver.ttl_cache import TtlCache

log = logging.getLogger(__name__)

API_VERSION = "authorization.k8s.io/v1"
ALLOWED_TTL_S, OTHER_TTL_S = 300.0, 30.0
REMEMBERED = 8192


class WebhookAuthorizer:
    """Authorizes requests by sending SubjectAccessReviews to a webhook.

    `failing` is the decision to use if the webhook does not respond, usually "no opinion". The
    config keys are `kubeconfig` (a path), `timeout_s` (default 10), `allowed_ttl_s` (default 300)
    and `other_ttl_s` (default 30).
    """

    def __init__(
        self,
        seams: Seams,
        config: Mapping[str, Any],
        metrics: AuthorizationMetrics,
        failing: Decision = NONE,
    ) -> None:
        timeout_s = float(config.get("timeout_s") or TIMEOUT_S)
        self._webhook = KubeconfigWebhook(seams, config["kubeconfig"], timeout_s)
        self._clock, self._timeout_s = seams.clock, timeout_s
        self._name, self._metrics, self._failing = config.get("name", "default"), metrics, failing
        self._allowed_ttl_s = float(config.get("allowed_ttl_s", ALLOWED_TTL_S))
        self._other_ttl_s = float(config.get("other_ttl_s", OTHER_TTL_S))
        self._known: TtlCache[Decision] = TtlCache(seams.clock, REMEMBERED)

    async def decide(self, asked: Attributes) -> Decision:
        found = self._known.get(asked)
        if found is not None:
            return found
        started_s = self._clock.now()
        try:
            answer = await self._webhook.post(review(asked))
        except RemoteError as error:
            log.warning("failed to call the authorization webhook: %s", error)
            duration_s = self._clock.now() - started_s
            result = "timeout" if duration_s >= self._timeout_s - 0.01 else "error"
            self._metrics.observe_webhook(self._name, result, duration_s)
            if self._failing.outcome == NO_OPINION:
                self._metrics.count("webhook_evaluations_fail_open", name=self._name, result=result)
            return self._failing
        self._metrics.observe_webhook(self._name, "success", self._clock.now() - started_s)
        decision = _decision(answer.get("status") or {})
        ttl_s = self._allowed_ttl_s if decision.allowed else self._other_ttl_s
        if ttl_s:
            self._known.put(asked, decision, ttl_s)
        return decision


def review(asked: Attributes) -> dict[str, Any]:
    """Build the SubjectAccessReview for a request."""
    info = asked.user.to_info()
    spec: dict[str, Any] = {"user": info.pop("username"), **info}
    if asked.is_resource:
        parts = ("verb", "group", "version", "resource", "subresource", "namespace", "name")
        found = {part: getattr(asked, part) for part in parts if getattr(asked, part)}
        selected = selecting.for_review(asked.fields, asked.labels)
        spec["resourceAttributes"] = found | selected
    else:
        spec["nonResourceAttributes"] = {"verb": asked.verb, "path": asked.path}
    return {"kind": "SubjectAccessReview", "apiVersion": API_VERSION, "spec": spec}


def _decision(status: Mapping[str, Any]) -> Decision:
    reason = str(status.get("reason") or "")
    if status.get("allowed") and not status.get("denied"):
        return Decision(ALLOW, reason)
    return Decision(
        DENY if status.get("denied") else NO_OPINION,
        reason,
        str(status.get("evaluationError") or ""),
    )
