"""ImagePolicyWebhook: an external server decides which images may run."""

from __future__ import annotations

from collections import OrderedDict
from collections.abc import Mapping
from typing import Any

from actors.seams import Seams
from cluster.apiserver.admission.chain import Review
from cluster.apiserver.remote import KubeconfigWebhook, RemoteError
from cluster.machinery import status
from cluster.machinery.codec import json_codec
from cluster.machinery.meta import Object

MARK = ".image-policy.k8s.io/"
FAILED_OPEN = "image-policy.k8s.io/failed-open"
CACHED = 1024
PARTS = ("initContainers", "containers", "ephemeralContainers")


class ImagePolicy:
    """The ImagePolicyWebhook admission plugin (imagepolicy.k8s.io/v1alpha1).

    Its configuration section `imagePolicy` has these fields: `kubeConfigFile`; `allowTTL` and
    `denyTTL`, the number of seconds for which decisions are cached; and `defaultAllow`, the
    decision to use if the webhook does not respond.
    """

    def __init__(self, seams: Seams, config: Mapping[str, Any]) -> None:
        """Create the plugin.

        Raises ValueError if `kubeConfigFile` is not set, or OSError if the file cannot be read.
        """
        found = config.get("imagePolicy") or {}
        if not found.get("kubeConfigFile"):
            raise ValueError("ImagePolicyWebhook: the configuration has no kubeConfigFile")
        self._clock = seams.clock
        self._webhook = KubeconfigWebhook(seams, str(found["kubeConfigFile"]))
        self._ttl_s = {True: _ttl_s(found, "allowTTL"), False: _ttl_s(found, "denyTTL")}
        self._open = bool(found.get("defaultAllow"))
        self._known: OrderedDict[bytes, tuple[float, Object]] = OrderedDict()
        """The cached decisions and their expiry times, by request."""

    async def __call__(self, review: Review) -> None:
        pod = _asking(review)
        if pod is None:
            return
        try:
            answer = await self._ask(question(pod, review.namespace))
        except RemoteError as error:
            if not self._open:
                raise status.forbidden(review.resource, review.name, str(error)) from error
            review.annotations[FAILED_OPEN] = "true"
            return
        if not answer.get("allowed"):
            why = answer.get("reason")
            text = "image policy webhook backend denied one or more images"
            text = f"{text}: {why}" if why else text
            raise status.forbidden(review.resource, review.name, text)

    async def _ask(self, asked: Object) -> Object:
        """Send a review and return its `status`. Raises RemoteError."""
        key, now_s = json_codec.encode(asked), self._clock.now()
        until_s, answer = self._known.get(key, (0.0, {}))
        if now_s < until_s:
            return answer
        answer = (await self._webhook.post(asked)).get("status") or {}
        self._known.pop(key, None)
        self._known[key] = (now_s + self._ttl_s[bool(answer.get("allowed"))], answer)
        if len(self._known) > CACHED:
            self._known.popitem(last=False)
        return answer


def _ttl_s(found: Mapping[str, Any], name: str) -> float:
    return float(found.get(name) or 0)


def _asking(review: Review) -> Object | None:
    """Return the pod if this write may introduce new images, or None."""
    if (review.resource.group, review.resource.plural) != ("", "pods"):
        return None
    return review.new if review.subresource in ("", "ephemeralcontainers") else None


def question(pod: Object, namespace: str) -> Object:
    """Build the ImageReview for a pod's container images."""
    containers = [each for part in PARTS for each in pod["spec"].get(part) or ()]
    annotations = (pod.get("metadata") or {}).get("annotations") or {}
    return {
        "apiVersion": "imagepolicy.k8s.io/v1alpha1",
        "kind": "ImageReview",
        "spec": {
            "containers": [{"image": each.get("image", "")} for each in containers],
            "annotations": {k: v for k, v in annotations.items() if MARK in k},
            "namespace": namespace,
        },
    }
