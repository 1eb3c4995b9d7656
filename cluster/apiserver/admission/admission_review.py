"""Builds AdmissionReview requests for webhooks, and parses their responses."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from cluster.apiserver.admission.chain import Review
from cluster.apiserver.admission.evaluation import request_of
from cluster.apiserver.admission.versions import ConvertedWrite
from cluster.machinery import status
from cluster.machinery.codec import json_codec, special
from cluster.machinery.errors import BadRequest
from cluster.machinery.meta import Object

API_VERSION, KIND = "admission.k8s.io/v1", "AdmissionReview"
BETA_VERSION = "admission.k8s.io/v1beta1"


class InvalidResponse(Exception):
    """A webhook's response is invalid. The message is shown to the user."""


@dataclass(frozen=True)
class AdmissionResponse:
    """A webhook's response. `status` is a Status or None, and `patch` is a JSON patch."""

    allowed: bool
    status: Object | None = None
    patch: list[Object] = field(default_factory=list)
    warnings: tuple[str, ...] = ()
    annotations: Mapping[str, str] = field(default_factory=dict)


def request(review: Review, shown: ConvertedWrite, uid: str, versions: Sequence[str]) -> Object:
    """Build an AdmissionReview with the objects in the API version that the webhook requested."""
    asked = {
        "uid": uid,
        **request_of(review, shown.form),
        "object": shown.new,
        "oldObject": shown.old,
    }
    is_beta = next((v for v in versions if v in ("v1", "v1beta1")), "") == "v1beta1"
    return {"kind": KIND, "apiVersion": BETA_VERSION if is_beta else API_VERSION, "request": asked}


def read(answer: Mapping[str, Any], sent: Object, *, may_patch: bool) -> AdmissionResponse:
    """Parse a webhook's response. Raises InvalidResponse."""
    kind = (answer.get("apiVersion"), answer.get("kind"))
    uid, is_beta = sent["request"]["uid"], sent["apiVersion"] == BETA_VERSION
    if not is_beta and kind != (API_VERSION, KIND):
        raise InvalidResponse(
            f"expected webhook response of admission.k8s.io/v1, Kind={KIND}, got "
            f"{kind[0] or ''}, Kind={kind[1] or ''}"
        )
    response = answer.get("response")
    if not isinstance(response, dict):
        raise InvalidResponse("webhook response was absent")
    if is_beta:  # These fields are optional in v1beta1.
        response |= {"uid": uid, "patchType": "JSONPatch"}
    if response.get("uid") != uid:
        raise InvalidResponse(f'expected response.uid="{uid}", got "{response.get("uid", "")}"')
    patch = _patch(response) if may_patch and response.get("patch") else []
    return AdmissionResponse(
        response.get("allowed") is True,
        response.get("status"),
        patch,
        tuple(str(each) for each in response.get("warnings") or ()),
        response.get("auditAnnotations") or {},
    )


def _patch(response: Mapping[str, Any]) -> list[Object]:
    type_ = response.get("patchType")
    if not type_:
        raise InvalidResponse("webhook returned response.patch but not response.patchType")
    if type_ != "JSONPatch":
        raise InvalidResponse(f'webhook returned invalid response.patchType of "{type_}"')
    try:
        patch = json_codec.decode_any(special.base64_bytes(str(response["patch"])))
    except BadRequest as error:
        raise InvalidResponse(f"webhook returned an unreadable patch: {error}") from error
    if patch is None:
        return []
    if not isinstance(patch, list):
        raise InvalidResponse("webhook returned a patch that is no list of operations")
    return patch


def refusal(webhook: str, given: Object | None) -> status.ApiError:
    """Build the error for a request that a webhook denied, from the Status that it returned."""
    found = dict(given or {})
    code = found.get("code") or 0
    by = f'admission webhook "{webhook}" denied the request'
    text = found.get("message") or found.get("reason")
    found |= {"kind": "Status", "apiVersion": "v1", "metadata": {}, "status": "Failure"}
    found["code"] = code if isinstance(code, int) and 400 <= code <= 599 else 400
    found["message"] = f"{by}: {text}" if text else f"{by} without explanation"
    return status.ApiError(found)
