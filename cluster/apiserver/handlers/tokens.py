"""POST serviceaccounts/NAME/token: issues a token, optionally bound to an object."""

from __future__ import annotations

from typing import NoReturn

from cluster.apiserver import bodies, encodings
from cluster.apiserver.authn.service_accounts import Binding
from cluster.apiserver.context import Call
from cluster.http.messages import Response
from cluster.machinery import meta, null_fields, status
from cluster.machinery.meta import Object
from cluster.machinery.status import Cause
from cluster.storage import offload

KIND = "TokenRequest.authentication.k8s.io"
ISSUED_ID = "authentication.kubernetes.io/issued-credential-id"
"""Audit annotation. Later requests that use the token are logged with the same ID."""
MIN_S, MAX_S, DEFAULT_S = 600, 1 << 32, 3600
BOUND = {("v1", "Pod"): "v1/pods", ("v1", "Secret"): "v1/secrets", ("v1", "Node"): "v1/nodes"}


async def request(call: Call) -> Response:
    """Respond with 201 and the TokenRequest, including its status."""
    asked = await offload.compute(
        bodies.read, call.request, "authentication.k8s.io/v1", "TokenRequest"
    )
    asked.setdefault("metadata", {})
    call.place(asked)
    name = call.target.name
    if (given := asked["metadata"].setdefault("name", name)) != name:
        text = "must match the service account name if specified"
        _refuse(name, "metadata.name", f'"{given}"', text)
    issuer = call.context.issuer
    spec: Object = asked.setdefault("spec", {})
    spec["expirationSeconds"] = spec.get("expirationSeconds") or DEFAULT_S
    await call.admit("create", asked, None)
    account = await call.context.lookup.newest("v1/serviceaccounts", call.namespace, name)
    if account is None:
        raise status.not_found("serviceaccounts", name)
    _check_uid(asked["metadata"], account)
    _refuse_invalid(name, spec)
    await call.validate("create", asked, None)
    spec["audiences"] = spec.get("audiences") or list(issuer.audiences)
    binding, node = await _binding(call, account, spec.get("boundObjectRef"))
    _shorten(call, spec)
    audiences, seconds = spec["audiences"], spec["expirationSeconds"]
    issued = await issuer.issue(account, audiences, seconds, binding, node)
    expires = meta.format_time(issued.expires_s)
    asked["status"] = {"token": issued.token, "expirationTimestamp": expires}
    if call.request.audit is not None:
        call.request.audit.annotations[ISSUED_ID] = f"JTI={issued.id}"
    asked["metadata"]["creationTimestamp"] = meta.format_time(call.context.seams.clock.wall())
    return encodings.reply(call.request, 201, null_fields.added(asked, is_stored=False))


def _shorten(call: Call, spec: Object) -> None:
    """Limit the requested lifetime to the configured maximum and the signer's."""
    issuer = call.context.issuer
    asked_s, longest_s = spec["expirationSeconds"], min(issuer.longest_s, issuer.signer.longest_s)
    if asked_s > longest_s:
        spec["expirationSeconds"] = int(longest_s)
        text = f"requested expiration of {asked_s} seconds shortened to {longest_s:.0f} seconds"
        call.request.warnings.append(text)


def _refuse_invalid(name: str, spec: Object) -> None:
    seconds = spec["expirationSeconds"]
    text = ""
    if seconds < MIN_S:
        text = "may not specify a duration less than 10 minutes"
    elif seconds > MAX_S:
        text = "may not specify a duration larger than 2^32 seconds"
    if text:
        _refuse(name, "spec.expirationSeconds", str(seconds), text)


def _refuse(name: str, field: str, value: str, text: str) -> NoReturn:
    cause = Cause("FieldValueInvalid", f"Invalid value: {value}: {text}", field)
    raise status.invalid(KIND, name, [cause])


def _check_uid(asked: Object, account: Object) -> None:
    """If the request names a UID, require that the service account still has that UID."""
    uid = account["metadata"]["uid"]
    if asked.setdefault("uid", uid) != uid:
        text = f"the UID in the token request ({asked['uid']}) does not match the UID of the "
        raise status.conflict(KIND, account["metadata"]["name"], f"{text}service account ({uid})")


async def _binding(
    call: Call, account: Object, ref: Object | None
) -> tuple[Binding | None, Binding | None]:
    """Return the object that the token is bound to and, for a pod, its node."""
    if not ref:
        return None, None
    kind, name = str(ref.get("kind")), str(ref.get("name"))
    resource = BOUND.get((str(ref.get("apiVersion")), kind))
    if resource is None:
        text = f"cannot bind token for serviceaccount {account['metadata']['name']!r}"
        raise status.bad_request(f"{text} to type {kind!r}")
    namespace = "" if kind == "Node" else call.namespace
    found = await call.context.lookup.newest(resource, namespace, name)
    if found is None:
        raise status.not_found(resource.removeprefix("v1/"), name)
    uid = found["metadata"]["uid"]
    if ref.get("uid") and ref["uid"] != uid:
        text = (
            f"the UID in the bound object reference ({ref['uid']}) does not match the UID in "
            "record. The object might have been deleted and then recreated"
        )
        raise status.conflict(resource.removeprefix("v1/"), name, text)
    node = await _node_of(call, account, found) if kind == "Pod" else None
    return Binding(kind, name, uid), node


async def _node_of(call: Call, account: Object, pod: Object) -> Binding | None:
    """Return the pod's node. Responds with 400 if the pod uses another service account."""
    spec = pod.get("spec") or {}
    own, wanted = account["metadata"]["name"], spec.get("serviceAccountName")
    if wanted != own:
        text = (
            f'cannot bind token for serviceaccount "{own}" to pod running with different '
            "serviceaccount name."
        )
        raise status.bad_request(text)
    if not spec.get("nodeName"):
        return None
    node = await call.context.lookup.find("v1/nodes", "", spec["nodeName"])
    return Binding("Node", spec["nodeName"], node["metadata"]["uid"] if node else "")
