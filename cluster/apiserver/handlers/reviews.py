"""The review APIs: TokenReview, SelfSubjectReview and the access and rules reviews.

Reviews are never stored. The response is the object with its status filled in.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from dataclasses import dataclass

from cluster.apiserver import bodies, encodings
from cluster.apiserver.admission import chain
from cluster.apiserver.authn.bearer import TokenChain
from cluster.apiserver.authn.user import InvalidToken, User, authenticated
from cluster.apiserver.authz import selecting
from cluster.apiserver.authz.attributes import DENY, Attributes, Authorizer
from cluster.apiserver.authz.rbac import RbacAuthorizer
from cluster.apiserver.authz.rules import Rule
from cluster.apiserver.negotiation import wanted
from cluster.apiserver.routing import Target
from cluster.http.messages import Request, Response
from cluster.machinery import meta, resources, status
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.machinery.validators import access_reviews
from cluster.machinery.validators.field import ErrorList
from cluster.storage import offload

AUTHENTICATION, AUTHORIZATION = "authentication.k8s.io/v1", "authorization.k8s.io/v1"


@dataclass(frozen=True)
class ReviewRequest:
    """One review: the object, the requesting user and the path's namespace."""

    obj: Object
    user: User
    namespace: str

    @property
    def spec(self) -> Object:
        return self.obj.get("spec") or {}


Review = Callable[[ReviewRequest], Awaitable[Object]]
"""Computes a review's status."""


class Reviews:
    """Serves the six review APIs, such as TokenReview. `now_s` returns the wall-clock time."""

    def __init__(
        self,
        tokens: TokenChain,
        audiences: tuple[str, ...],
        authorizer: Authorizer,
        rbac: RbacAuthorizer,
        now_s: Callable[[], float],
    ) -> None:
        self._tokens, self._audiences = tokens, audiences
        self._authorizer, self._rbac, self._now_s = authorizer, rbac, now_s
        self.admission = chain.Chain(())
        """The server replaces this chain, whose plugins depend on the authorizer."""
        self._reviews: Mapping[str, Review] = {
            f"{AUTHENTICATION}/tokenreviews": self._token,
            f"{AUTHENTICATION}/selfsubjectreviews": self._self,
            f"{AUTHORIZATION}/selfsubjectaccessreviews": self._own_access,
            f"{AUTHORIZATION}/subjectaccessreviews": self._access,
            f"{AUTHORIZATION}/localsubjectaccessreviews": self._access,
            f"{AUTHORIZATION}/selfsubjectrulesreviews": self._own_rules,
        }
        self.resources: tuple[Resource, ...] = tuple(resources.find(key) for key in self._reviews)

    def has(self, target: Target) -> bool:
        return target.resource_key in self._reviews

    async def answer(self, request: Request, target: Target, user: User) -> Response:
        """Respond with 201 and the completed review. Other paths and verbs get a 404 or 405."""
        resource = resources.find(target.resource_key)
        if target.subresource or bool(target.namespace) != resource.namespaced:
            raise status.path_not_found()
        if target.verb != "create" or target.name:
            text = "the server does not allow this method on the requested resource"
            raise status.failure(405, "MethodNotAllowed", text, {"kind": target.plural})
        obj = await offload.compute(bodies.read, request, resource.api_version, resource.kind)
        metadata = obj.setdefault("metadata", {})
        if target.namespace and metadata.setdefault("namespace", target.namespace) != (
            target.namespace
        ):
            raise status.bad_request(
                "the namespace of the provided object does not match the namespace sent on the "
                "request"
            )
        await offload.next_stage()
        options = {"apiVersion": "meta.k8s.io/v1", "kind": "CreateOptions"}
        subject = resource, "", target.namespace, metadata.get("name", "")
        await self.admission.run(
            chain.Review("create", *subject, obj, None, user, False, request.warnings, options)
        )
        asked = ReviewRequest(obj, user, target.namespace)
        obj["status"] = await self._reviews[target.resource_key](asked)
        if resource.kind == "SelfSubjectReview":
            metadata["creationTimestamp"] = meta.format_time(self._now_s())
        encoding = wanted(request.headers.get("accept", ""), tables=False).encoding
        return Response(201, await offload.compute(encodings.encode, obj, encoding), encoding)

    # -- who ---------------------------------------------------------------------------------

    async def _token(self, asked: ReviewRequest) -> Object:
        token = asked.spec.get("token")
        if not token:
            raise status.bad_request("token is required for TokenReview in authentication")
        audiences = tuple(asked.spec.get("audiences") or self._audiences)
        try:
            found = await self._tokens.check(token, audiences)
        except InvalidToken as error:
            return {"user": {}, "error": f"[invalid bearer token, {error}]"}
        if found is None:
            return {"user": {}, "error": "invalid bearer token"}
        suited = [a for a in found.audiences or self._audiences if a in audiences]
        if not suited:
            return {"user": {}, "error": "the token is not meant for these audiences"}
        info = authenticated(found.user).to_info()
        return {"authenticated": True, "user": info, "audiences": suited}

    async def _self(self, asked: ReviewRequest) -> Object:
        return {"userInfo": asked.user.to_info()}

    # -- may they ----------------------------------------------------------------------------

    async def _own_access(self, asked: ReviewRequest) -> Object:
        return await self._decided(asked, asked.user)

    async def _access(self, asked: ReviewRequest) -> Object:
        return await self._decided(asked, _subject(asked))

    async def _decided(self, asked: ReviewRequest, user: User) -> Object:
        _refuse_invalid(asked.obj)
        decision = await self._authorizer.decide(_attributes(asked, user))
        found: Object = {"allowed": decision.allowed}
        if decision.outcome == DENY:
            found["denied"] = True
        if errors := decision.error or selecting.parse_errors(
            asked.spec.get("resourceAttributes") or {}
        ):
            found["evaluationError"] = errors
        return found | ({"reason": decision.reason} if decision.reason else {})

    # -- what --------------------------------------------------------------------------------

    async def _own_rules(self, asked: ReviewRequest) -> Object:
        namespace = asked.spec.get("namespace")
        if not namespace:
            raise status.bad_request("no namespace on request")
        held = await self._rbac.rules(asked.user, namespace)
        return {
            "resourceRules": [_resource_rule(rule) for rule in held if rule.resources],
            "nonResourceRules": [_path_rule(rule) for rule in held if rule.paths],
            "incomplete": False,
        }


def _refuse_invalid(obj: Object) -> None:
    causes = ErrorList()
    access_reviews.validate(obj, causes)
    if causes:
        raise status.invalid(f"{obj['kind']}.authorization.k8s.io", "", causes)


def _subject(asked: ReviewRequest) -> User:
    spec = asked.spec
    extra = tuple((key, tuple(values)) for key, values in (spec.get("extra") or {}).items())
    return User(
        spec.get("user") or "", tuple(spec.get("groups") or ()), spec.get("uid") or "", extra
    )


def _attributes(asked: ReviewRequest, user: User) -> Attributes:
    resource = asked.spec.get("resourceAttributes")
    if resource is None:
        path = asked.spec["nonResourceAttributes"]
        return Attributes(user, path.get("verb") or "", path.get("path") or "")
    names = ("group", "version", "resource", "subresource", "namespace", "name")
    given = {name: resource.get(name) or "" for name in names}
    fields = selecting.fields_of_review(resource.get("fieldSelector") or {})
    labels = selecting.labels_of_review(resource.get("labelSelector") or {})
    return Attributes(user, resource.get("verb") or "", fields=fields, labels=labels, **given)


def _resource_rule(rule: Rule) -> Object:
    found = {
        "verbs": sorted(rule.verbs),
        "apiGroups": sorted(rule.groups),
        "resources": sorted(rule.resources),
    }
    return found | ({"resourceNames": sorted(rule.names)} if rule.names else {})


def _path_rule(rule: Rule) -> Object:
    return {"verbs": sorted(rule.verbs), "nonResourceURLs": list(rule.paths)}
