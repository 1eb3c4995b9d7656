"""Authorizes kubelet clients through a SubjectAccessReview, like upstream's webhook mode.

A certificate from the cluster CA proves only the client's identity, because ordinary users also
have such certificates.
"""

from __future__ import annotations

from actors.seams import Seams
from cluster.client import Client
from cluster.client.reviews import Reviews, identity
from cluster.kubelet.serving.http_server import Request

SUBRESOURCES = {"stats": ("stats",), "metrics": ("metrics",), "logs": ("log",),
                "images": ("images", "proxy"),
                "pods": ("pods", "proxy"), "runningpods": ("pods", "proxy"),
                "healthz": ("healthz", "proxy"), "configz": ("configz", "proxy")}  # fmt: skip
"""The node subresources by first path segment. Access to any one of them is enough."""
COMMANDS = ("exec", "attach", "run", "portForward")


class DelegatedAuthorization:
    def __init__(self, client: Client, seams: Seams, node_name: str) -> None:
        self._reviews, self._node_name = Reviews(client, seams.clock), node_name

    async def may(self, request: Request) -> bool:
        """Return whether the client may access this node's subresource.

        Raises Unauthenticated, or ApiError or ClientError if a review fails.
        """
        reviews, peer = self._reviews, request.peer
        user = identity(peer) if peer else await reviews.authenticate(request.headers)
        subresources, verb = asked_for(request)
        node = {"verb": verb, "resource": "nodes", "version": "v1", "name": self._node_name}
        for name in subresources:
            if await reviews.allows(user, {"resourceAttributes": node | {"subresource": name}}):
                return True
        return False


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
