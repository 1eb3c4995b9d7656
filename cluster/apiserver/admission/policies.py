"""Compiles admission policies once, and resolves their bindings and parameters."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from typing import Any, Generic, TypeVar

from cluster.apiserver.admission import evaluation, matching
from cluster.apiserver.admission.chain import Review
from cluster.apiserver.admission.evaluation import Conditions, Expression, compiled
from cluster.apiserver.admission.matching import Matcher
from cluster.apiserver.admission.versions import Versions
from cluster.apiserver.authz.attributes import Authorizer
from cluster.apiserver.catalogue import Catalogue
from cluster.apiserver.served_resource import ServedResource
from cluster.machinery import keys, selectors
from cluster.machinery.cel import types
from cluster.machinery.cel.admission import IN_POLICIES, with_variable
from cluster.machinery.cel.types import Type
from cluster.machinery.codec import json_codec
from cluster.machinery.errors import BadRequest
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError
from cluster.storage import offload
from cluster.storage.cache import ResourceCache
from cluster.storage.offload import LazyValue
from cluster.storage.selection import Selection

EVERYTHING = {"operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": ["*/*"]}
TEXT, TEXT_OR_NULL = (types.STRING,), (types.STRING, types.NULL)
INLINE_BYTES = 4096
"""Larger policies are compiled in a worker thread."""
P = TypeVar("P", bound="AnyPolicy")


class Misconfigured(Exception):
    """A policy cannot be evaluated. Its failurePolicy decides the outcome."""


@dataclass(frozen=True)
class Validation:
    expression: Expression
    message: str
    message_expression: Expression | None
    reason: str


@dataclass(frozen=True)
class Parts:
    """The dependencies of the mutating and validating admission policy plugins."""

    policies: ResourceCache
    bindings: ResourceCache
    authorizer: Authorizer
    versions: Versions
    parameters: Parameters


@dataclass(frozen=True)
class AnyPolicy:
    """The fields that mutating and validating admission policies have in common.

    Each entry of `variables` may refer to the earlier entries.
    """

    name: str
    raw: Mapping[str, Any]
    conditions: Conditions
    variables: Sequence[tuple[str, Expression]]

    @property
    def fails(self) -> bool:
        """Whether a write is rejected when the policy cannot be evaluated."""
        return bool(self.raw.get("failurePolicy", "Fail") != "Ignore")


@dataclass(frozen=True)
class Policy(AnyPolicy):
    """A ValidatingAdmissionPolicy."""

    validations: Sequence[Validation]
    annotations: Sequence[tuple[str, Expression]]


@dataclass(frozen=True)
class Binding:
    name: str
    policy: str
    matcher: Matcher
    params: Mapping[str, Any] | None
    actions: Sequence[str]


class LazyPolicy(Generic[P]):
    """A policy that is compiled when a write first matches it.

    Writes that do not match the policy never wait for the compilation.
    """

    def __init__(self, compile_: Callable[[Object], P], obj: Object) -> None:
        spec = obj.get("spec") or {}
        constraints = spec.get("matchConstraints") or {}
        self.name: str = obj["metadata"]["name"]
        self.matcher = matching.matcher(constraints, "resourceRules", "excludeResourceRules")
        self.reinvokes: bool = spec.get("reinvocationPolicy") == "IfNeeded"
        large = len(json_codec.encode(spec)) > INLINE_BYTES
        self.compiled = LazyValue(partial(compile_, obj), large=large)


def policy(obj: Object) -> Policy:
    """Compile a policy. Expressions with errors are kept, and fail when evaluated."""
    spec = obj.get("spec") or {}
    variables, known = variables_of(spec)
    return Policy(
        obj["metadata"].get("name", ""),
        spec,
        evaluation.conditions(spec, IN_POLICIES),
        variables,
        [_validation(each, known) for each in spec.get("validations") or ()],
        [
            (each["key"], compiled(each["valueExpression"], known, TEXT_OR_NULL))
            for each in spec.get("auditAnnotations") or ()
        ],
    )


def variables_of(
    spec: Mapping[str, Any], structs: Mapping[str, Type] | None = None
) -> tuple[list[tuple[str, Expression]], dict[str, Type]]:
    """Compile a policy's variables.

    Returns the named expressions, and the types of all variables that later expressions can use.
    """
    known, found = dict(IN_POLICIES), []
    for each in spec.get("variables") or ():
        expression = compiled(each["expression"], known, (), structs)
        type_ = expression.program.result_type if expression.program else types.DYN
        known = with_variable(known, each["name"], type_)
        found.append((each["name"], expression))
    return found, known


def _validation(raw: Mapping[str, Any], known: Mapping[str, Type]) -> Validation:
    text = raw.get("messageExpression")
    return Validation(
        compiled(raw["expression"], known),
        (raw.get("message") or "").strip(),
        compiled(text, known, TEXT) if text else None,
        raw.get("reason") or "Invalid",
    )


def binding(obj: Object) -> Binding:
    spec = obj.get("spec") or {}
    match = spec.get("matchResources") or {}
    if not match.get("resourceRules"):
        match = {**match, "resourceRules": [EVERYTHING]}
    return Binding(
        obj["metadata"]["name"],
        spec.get("policyName", ""),
        matching.matcher(match, "resourceRules", "excludeResourceRules"),
        spec.get("paramRef"),
        spec.get("validationActions") or (),
    )


async def _decoded(objects: Sequence[bytes]) -> list[Object]:
    large = sum(map(len, objects)) > offload.LARGE_BYTES
    return await offload.compute_if(large, lambda: [json_codec.loads(each) for each in objects])


class Parameters:
    """Finds a binding's parameter objects, built-in or custom, in the caches."""

    def __init__(self, catalogue: Catalogue) -> None:
        self._catalogue = catalogue
        self._generation = -1
        self._kinds: dict[tuple[str, str], ServedResource] = {}

    async def find(
        self, kind: Mapping[str, Any] | None, ref: Mapping[str, Any] | None, review: Review
    ) -> Sequence[Object | None]:
        """Return a binding's parameter objects. Raises Misconfigured if the binding is invalid.

        The policy is evaluated once per object. The result is [None] if it takes no parameters.
        """
        if not kind or ref is None:
            return [None]
        served = self._served(kind)
        namespace = self._namespace(served, ref, review)
        found = await self._objects(served, ref, namespace)
        if not found and ref.get("parameterNotFoundAction") == "Deny":
            text = "no params found for policy binding with `Deny` parameterNotFoundAction"
            raise Misconfigured(text)
        return found

    def _served(self, kind: Mapping[str, Any]) -> ServedResource:
        if self._generation != self._catalogue.generation:
            every = self._catalogue.served.values()
            self._kinds = {(k.resource.api_version, k.resource.kind): k for k in every}
            self._generation = self._catalogue.generation
        served = self._kinds.get((kind.get("apiVersion", ""), kind.get("kind", "")))
        if served is None:
            shown = f"{kind.get('apiVersion')}, Kind={kind.get('kind')}"
            raise Misconfigured(f"failed to find resource referenced by paramKind: '{shown}'")
        return served

    def _namespace(self, served: ServedResource, ref: Mapping[str, Any], review: Review) -> str:
        given = str(ref.get("namespace") or "")
        if not served.resource.namespaced:
            if given:
                raise Misconfigured(
                    "paramRef.namespace must not be provided for a cluster-scoped `paramKind`"
                )
            return ""
        if not given and not review.namespace:
            raise Misconfigured(
                "cannot use namespaced paramRef in policy binding that matches cluster-scoped "
                "resources"
            )
        return given or review.namespace

    async def _objects(
        self, served: ServedResource, ref: Mapping[str, Any], namespace: str
    ) -> list[Object]:
        registry = served.registry
        if ref.get("name"):
            entry = registry.cached(namespace, ref["name"])
            if entry is not None:
                return await _decoded([entry.data])
            try:
                return await _decoded([await registry.get(namespace, ref["name"])])
            except ApiError as error:
                if error.reason != "NotFound":
                    raise
                return []
        try:
            selector = selectors.from_object(ref.get("selector") or {})
        except BadRequest as error:
            raise Misconfigured(str(error)) from error
        entries = registry.cache.entries(keys.prefix(served.resource, namespace))
        if registry.form.uses_webhook:
            converted = await registry.converter.candidates(Selection("", selector), entries)
            entries = iter(converted.values())
        return await _decoded([entry.data for entry in entries if selector.matches(entry.labels)])
