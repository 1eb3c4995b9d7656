"""Authorizes kubelet clients through a SubjectAccessReview, like upstream's webhook mode.

A certificate from the cluster CA proves only the client's identity, because ordinary users also
have such certificates.
"""

from __future__ import annotations

from actors.seams import Seams
from cluster.client import Client
from cluster.kubelet.serving.authentication import DelegatedAuthentication
from cluster.kubelet.serving.http_server import Request
from cluster.machinery.resources import find

MASTERS = "system:masters"
ALLOWED_S, REFUSED_S = 300.0, 30.0
REMEMBERED = 1024
SUBRESOURCES = {"stats": ("stats",), "metrics": ("metrics",), "logs": ("log",),
                "pods": ("pods", "proxy"), "runningpods": ("pods", "proxy"),
                "healthz": ("healthz", "proxy"), "configz": ("configz", "proxy")}  # fmt: skip
"""The node subresources by first path segment. Access to any one of them is enough."""
COMMANDS = ("exec", "attach", "run", "portForward")
REVIEWS = find("authorization.k8s.io/v1/subjectaccessreviews")


class DelegatedAuthorization:
    """Authorizes requests through the API server, and caches the decisions briefly.

    Methods raise ApiError or ClientError if the SubjectAccessReview fails.
    """

    def __init__(self, client: Client, seams: Seams, node_name: str) -> None:
        self._client, self._clock, self._node_name = client, seams.clock, node_name
        self._authentication = DelegatedAuthentication(client, seams)
        self._known: dict[tuple[str, tuple[str, ...], str, str], tuple[float, bool]] = {}

    async def may(self, request: Request) -> bool:
        """Whether the client may access this node's subresource. Raises Unauthenticated."""
        user, groups = await self._authentication.who(request)
        if MASTERS in groups:
            return True
        subresources, verb = asked_for(request)
        for subresource in subresources:
            if await self._may(user, groups, subresource, verb):
                return True
        return False

    async def _may(self, user: str, groups: tuple[str, ...], subresource: str, verb: str) -> bool:
        key = user, groups, subresource, verb
        known = self._known.get(key)
        if known is not None and known[0] > self._clock.now():
            return known[1]
        allowed = bool(user) and await self._ask(user, groups, subresource, verb)
        if len(self._known) >= REMEMBERED:
            self._known.clear()
        ttl_s = ALLOWED_S if allowed else REFUSED_S
        self._known[key] = self._clock.now() + ttl_s, allowed
        return allowed

    async def _ask(self, user: str, groups: tuple[str, ...], subresource: str, verb: str) -> bool:
        attributes = {"verb": verb, "resource": "nodes", "version": "v1"}
        attributes |= {"subresource": subresource, "name": self._node_name}
        spec = {"user": user, "groups": sorted({*groups, "system:authenticated"})}
        review = {
            "kind": "SubjectAccessReview",
            "apiVersion": "authorization.k8s.io/v1",
            "spec": {**spec, "resourceAttributes": attributes},
        }
        answer = await self._client.create(REVIEWS, review)
        return bool((answer.get("status") or {}).get("allowed"))


def asked_for(request: Request) -> tuple[tuple[str, ...], str]:
    """Return the node subresources and the verb to authorize for a request.

    Running a command always requires `create`. This holds even for a WebSocket, which starts with a
    GET, because read access must not allow running commands.
    """
    first = request.path.strip("/").partition("/")[0]
    if first in COMMANDS:
        return ("proxy",), "create"
    verb = {"POST": "create", "PUT": "update", "PATCH": "patch", "DELETE": "delete"}
    return SUBRESOURCES.get(first, ("proxy",)), verb.get(request.method, "get")
