"""The inputs and results of authorizers. They are tuples, which are cheap to create per request."""

from __future__ import annotations

from typing import Literal, NamedTuple, Protocol

from cluster.apiserver.authn.user import User
from cluster.apiserver.authz import selecting
from cluster.apiserver.routing import Target
from cluster.http.messages import Request
from cluster.machinery import status

ALLOW: Literal["allow"] = "allow"
DENY: Literal["deny"] = "deny"
NO_OPINION: Literal["no opinion"] = "no opinion"

INTERACTIVE = frozenset({"attach", "exec", "portforward"})
SELECTING = frozenset({"list", "watch", "deletecollection"})


class Attributes(NamedTuple):
    """The attributes of a request to authorize.

    A request is either for a `resource`, given by its plural name, or for a non-resource `path`.
    Attributes that do not apply are "". `fields` and `labels` hold the request's selectors.
    """

    user: User
    verb: str
    path: str = ""
    group: str = ""
    version: str = ""
    resource: str = ""
    subresource: str = ""
    namespace: str = ""
    name: str = ""
    fields: selecting.Fields = ()
    labels: selecting.Labels = ()

    @property
    def is_resource(self) -> bool:
        """Whether the request is for a resource. The default token audience is the resource ""."""
        return bool(self.resource or self.namespace)

    @property
    def full_resource(self) -> str:
        """The resource with its subresource, such as "pods/log"."""
        return f"{self.resource}/{self.subresource}" if self.subresource else self.resource


class Decision(NamedTuple):
    """An authorizer's decision. If the request is denied, the error message includes `reason`."""

    outcome: Literal["allow", "deny", "no opinion"]
    reason: str = ""
    error: str = ""
    """A webhook's `evaluationError`, which access reviews pass on."""

    @property
    def allowed(self) -> bool:
        return self.outcome == ALLOW


NONE = Decision(NO_OPINION)


class Authorizer(Protocol):
    async def decide(self, asked: Attributes) -> Decision: ...


def of_request(user: User, request: Request, target: Target | None) -> Attributes:
    """Build the authorization attributes of a request.

    A list that selects a single `metadata.name` is authorized as a request for that name.
    """
    method = request.method
    if target is None:
        return Attributes(user, "get" if method == "HEAD" else method.lower(), request.path)
    fields: selecting.Fields = ()
    labels: selecting.Labels = ()
    name = target.name
    if target.verb in SELECTING and request.query:
        fields = selecting.fields(request.parameter("fieldSelector"))
        labels = selecting.labels(request.parameter("labelSelector"))
        if target.verb != "deletecollection":
            name = name or selecting.demanded(fields, "metadata.name")
    return Attributes(
        user,
        target.verb,
        "",
        target.group,
        target.version,
        target.plural,
        target.subresource,
        target.namespace,
        name,
        fields,
        labels,
    )


def demanded(asked: Attributes) -> tuple[Attributes, ...]:
    """Return all the permissions that a request needs.

    As upstream since 1.35, exec, attach and port-forward need `create` even over a WebSocket GET.
    """
    if asked.resource == "pods" and asked.subresource in INTERACTIVE and asked.verb == "get":
        return asked, asked._replace(verb="create")
    return (asked,)


def refusal(asked: Attributes, reason: str = "") -> status.ApiError:
    """Build a 403 with upstream's message (responsewriters.ForbiddenMessage)."""
    because = f": {reason}" if reason else ""
    if not asked.resource:
        message = f'User "{asked.user.name}" cannot {asked.verb} path "{asked.path}"'
        return status.failure(403, "Forbidden", f"forbidden: {message}{because}", {})
    resource = f"{asked.resource}.{asked.group}" if asked.group else asked.resource
    text = (
        f'User "{asked.user.name}" cannot {asked.verb} resource "{asked.full_resource}" '
        f'in API group "{asked.group}"'
    )
    namespaced = asked.namespace and asked.resource != "namespaces"
    scope = f' in the namespace "{asked.namespace}"' if namespaced else " at the cluster scope"
    return status.forbidden(resource, asked.name, text + scope + because)
