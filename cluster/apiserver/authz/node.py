"""The Node authorizer, which limits a kubelet to the objects that its own pods refer to.

As upstream (plugin/pkg/auth/authorizer/node) with selectors, a kubelet can list only the pods of
its own node and read only its own Node.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from cluster.apiserver.authn.user import User
from cluster.apiserver.authz import bootstrap, rules, selecting
from cluster.apiserver.authz.attributes import (
    ALLOW,
    NO_OPINION,
    NONE,
    SELECTING,
    Attributes,
    Decision,
)
from cluster.apiserver.authz.node_graph import NodeGraph
from cluster.apiserver.lookup import Lookup
from cluster.machinery.pod_references import Reference, secret_refs

PREFIX, GROUP = "system:node:", "system:nodes"
LEASE_NAMESPACE = "kube-node-lease"
READ = frozenset({"get", "list", "watch"})
YES = Decision(ALLOW)
Catch = Callable[[], Awaitable[None]]


def node_of(user: User) -> str:
    """Return the node name if the user is a kubelet, or "" otherwise."""
    if not user.name.startswith(PREFIX) or GROUP not in user.groups:
        return ""
    return user.name.removeprefix(PREFIX)


class NodeAuthorizer:
    """The Node authorizer, which restricts each kubelet to the objects related to its node.

    Before it denies a request, it awaits `fresh` so that its caches are up to date. The kubelet may
    have learned of a pod from another API server.
    """

    def __init__(self, graph: NodeGraph, lookup: Lookup, fresh: Catch) -> None:
        self._graph, self._lookup, self._fresh = graph, lookup, fresh
        self._rules = tuple(
            rules.parse(rule)
            for role in bootstrap.policy()
            if role["kind"] == "ClusterRole" and role["metadata"]["name"] == "system:node"
            for rule in role["rules"]
        )

    async def decide(self, asked: Attributes) -> Decision:
        node = node_of(asked.user)
        if not node:
            return NONE
        if not asked.resource:
            return NONE
        problem = await self._problem(node, asked)
        if problem:
            return Decision(NO_OPINION, problem)
        return YES if self._in_rules(asked) else NONE

    def _in_rules(self, asked: Attributes) -> bool:
        what = (asked.verb, asked.group, asked.resource, asked.subresource)
        return any(rule.permits(*what) for rule in self._rules)

    async def _problem(self, node: str, asked: Attributes) -> str:
        """Return the reason to deny a request that the system:node role allows, or ""."""
        kind = f"{asked.group}/{asked.resource}"
        if kind in ("/secrets", "/configmaps"):
            return await self._readable(node, asked, READ)
        if kind in ("/persistentvolumeclaims", "/persistentvolumes"):
            verbs = {"get", "update", "patch"} if asked.subresource == "status" else {"get"}
            return await self._readable(node, asked, frozenset(verbs))
        if kind == "resource.k8s.io/resourceclaims":
            return await self._readable(node, asked, frozenset({"get"}))
        if kind == "/serviceaccounts":
            return await self._token(node, asked)
        if kind == "coordination.k8s.io/leases":
            return _own_lease(node, asked)
        if kind == "storage.k8s.io/csinodes":
            return _own_name(node, asked, "CSINode")
        if kind == "/nodes" and asked.verb in READ:
            return _own_name(node, asked, "Node")
        if kind == "/pods" and asked.verb in READ and not asked.subresource:
            return await self._own_pods(node, asked)
        if kind in ("resource.k8s.io/resourceslices", "storage.k8s.io/volumeattachments"):
            return await self._on_node(node, asked)
        return ""

    async def _on_node(self, node: str, asked: Attributes) -> str:
        """Allow access only to the objects whose `spec.nodeName` is this node."""
        if asked.verb in SELECTING:
            is_own = selecting.demanded(asked.fields, "spec.nodeName") == node
            return "" if is_own else "can only list objects with a selector of its own node"
        if asked.verb == "create":  # NodeRestriction checks the new object.
            return ""
        obj = await self._lookup.find(f"{asked.group}/v1/{asked.resource}", "", asked.name)
        is_own = obj is None or obj["spec"].get("nodeName") == node
        return "" if is_own else f"no relationship found between node '{node}' and this object"

    async def _readable(self, node: str, asked: Attributes, verbs: frozenset[str]) -> str:
        if asked.verb not in verbs:
            return f"can only {'/'.join(sorted(verbs))} resources of this type"
        if not asked.name:
            return "No Object name found"
        return await self._related(node, (asked.resource, asked.namespace, asked.name))

    async def _token(self, node: str, asked: Attributes) -> str:
        if (asked.verb, asked.subresource) not in (("create", "token"), ("get", "")):
            return "can only create tokens for individual service accounts"
        return await self._related(node, ("serviceaccounts", asked.namespace, asked.name))

    async def _own_pods(self, node: str, asked: Attributes) -> str:
        if asked.verb != "get":
            if selecting.demanded(asked.fields, "spec.nodeName") == node:
                return ""
            if not asked.name:
                return "can only list/watch pods with spec.nodeName field selector"
        return await self._related(node, ("pods", asked.namespace, asked.name))

    async def _related(self, node: str, reference: Reference) -> str:
        for attempt in range(2):
            if attempt:
                await self._fresh()
            self._graph.catch_up()
            if self._reaches(node, reference):
                return ""
        return f"no relationship found between node '{node}' and this object"

    def _reaches(self, node: str, reference: Reference) -> bool:
        plural, namespace, name = reference
        if self._graph.refers(node, reference):
            return True
        if plural == "persistentvolumes":
            return self._uses_volume(node, name)
        if plural == "pods":  # A finished pod no longer refers to anything.
            pod = self._lookup.cached("v1/pods", namespace, name)
            return pod is not None and pod["spec"].get("nodeName") == node
        return plural == "secrets" and self._secret_of_volume(node, namespace, name)

    def _uses_volume(self, node: str, name: str) -> bool:
        volume = self._lookup.cached("v1/persistentvolumes", "", name) or {}
        claim = (volume.get("spec") or {}).get("claimRef") or {}
        found = "persistentvolumeclaims", claim.get("namespace", ""), claim.get("name", "")
        return self._graph.refers(node, found)

    def _secret_of_volume(self, node: str, namespace: str, name: str) -> bool:
        """Follow only `claimRef`, because any user can name any volume in a claim."""
        for volume in self._lookup.all_cached("v1/persistentvolumes", f'"{name}"'.encode()):
            own = (volume["spec"].get("claimRef") or {}).get("namespace")
            secrets = [(where or own, secret) for where, secret in secret_refs(volume["spec"])]
            if (namespace, name) in secrets and self._uses_volume(node, volume["metadata"]["name"]):
                return True
        return False


def _own_lease(node: str, asked: Attributes) -> str:
    if asked.verb not in ("get", "create", "update", "patch", "delete"):
        return "can only get, create, update, patch, or delete a node lease"
    if asked.namespace != LEASE_NAMESPACE:
        return f'can only access leases in the "{LEASE_NAMESPACE}" system namespace'
    if asked.verb != "create" and asked.name != node:
        return "can only access node lease with the same name as the requesting node"
    return ""


def _own_name(node: str, asked: Attributes, kind: str) -> str:
    if asked.verb == "create" or asked.name == node:
        return ""
    return f"node '{node}' cannot read '{asked.name}', only its own {kind} object"
