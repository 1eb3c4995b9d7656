"""Seeded workflows that involve more than one request of an administrator.

A workflow runs on one server at a time, and yields labelled observations. Both servers must yield
the same ones: no entry of `known.yaml` applies here.
"""

from __future__ import annotations

import contextlib
import itertools
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from random import Random
from typing import Any

from fuzz.differential import kinds
from fuzz.differential.runner import Server
from fuzz.differential.scenarios import Request
from patience import eventually
from unit.apiserver.webhook_fixture import WebhookServer, patch

from cluster.apiserver.negotiation import JSON, PROTOBUF
from cluster.machinery import resources
from cluster.machinery.codec import protobuf

Observations = Iterator[tuple[str, Any]]
_RBAC = "/apis/rbac.authorization.k8s.io/v1"
_VERBS = ("get", "list", "watch", "create", "update", "patch", "delete", "deletecollection")
_OWN = {"uid", "resourceVersion", "creationTimestamp", "deletionTimestamp", "time", "userInfo"}
"""The fields whose values are specific to a server."""
_DRY_RUN = {"dryRun": "All"}


@dataclass
class Session:
    """One run of a workflow. `name` is unique, and starts the name of each object."""

    server: Server
    namespace: str
    name: str
    random: Random
    hooks: WebhookServer
    cleanup: contextlib.ExitStack

    @property
    def config_maps(self) -> str:
        return f"/api/v1/namespaces/{self.namespace}/configmaps"

    def create(self, path: str, name: str, **fields: Any) -> None:
        self.server.require(Request("create", path, {"metadata": {"name": name}, **fields}))
        self.cleanup.callback(self.server.require, Request("delete", f"{path}/{name}"), 404)

    def observe(self, request: Request) -> tuple[str, Any]:
        code, text, _ = self.server.send(request)
        return str(request), (code, code < 300 and _comparable(json.loads(text)))

    def writes(self, count: int) -> Iterator[Request]:
        """Generate writes to two ConfigMaps."""
        choose, names = self.random.choice, [f"{self.name}-{suffix}" for suffix in "ab"]
        for name in names:
            self.cleanup.callback(self.server.remove, f"{self.config_maps}/{name}")
        for number in range(count):
            labels = {"run": self.name, "side": choose(["in", "out"])}
            metadata = {"name": choose(names), "labels": labels}
            body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata}
            body["data"] = {choose("xy"): str(number)}
            path, query = f"{self.config_maps}/{metadata['name']}", {"fieldManager": choose("mn")}
            query |= choose([{}, {}, {}, _DRY_RUN])
            selector = {"fieldSelector": f"metadata.name={metadata['name']}"}
            yield choose(
                [
                    Request("create", self.config_maps, body, query),
                    *(
                        Request(verb, path, body, query)
                        for verb in ("update", "merge-patch", "apply")
                    ),
                    Request(
                        "delete", path, choose([{"gracePeriodSeconds": 0}, {"dryRun": ["All"]}])
                    ),
                    Request("delete", self.config_maps, None, selector),
                ]
            )


def _comparable(value: Any) -> Any:
    if isinstance(value, list):
        return [*map(_comparable, value)]
    if not isinstance(value, dict):
        return value
    fields = {k: _comparable(v) for k, v in value.items() if k not in _OWN}
    fields.get("managedFields", []).sort(key=lambda entry: json.dumps(entry, sort_keys=True))
    return fields


def permissions(session: Session) -> Observations:
    """Give each user one verb on one resource or subresource, and try all related requests."""
    for resource in (each for each in resources.ALL if each.stable):
        parts, users = ["", *(each.name for each in resource.subresources)], {}
        with contextlib.ExitStack() as cleanup:
            for verb, part in itertools.product(_VERBS, parts):
                named = f"{resource.plural}/{part}".rstrip("/")
                rule = {"verbs": [verb], "apiGroups": [resource.group], "resources": [named]}
                user = f"{session.name}:{resource.version}:{resource.group_resource}:{verb}:{part}"
                users[_grant(replace(session, cleanup=cleanup), user, rule)] = f"{verb} {named}"
            for user, part in itertools.product(users, parts):
                for request in _harmless_requests(session, resource, part):
                    code, _, _ = session.server.send(request, {"Impersonate-User": user})
                    label = f"with {users[user]}, forbidden: {request.verb} {request.url}"
                    yield label, code == 403


def _grant(session: Session, user: str, rule: dict[str, list[str]]) -> str:
    session.create(f"{_RBAC}/clusterroles", user, rules=[rule])
    role, subjects = {"kind": "ClusterRole", "name": user}, [{"kind": "User", "name": user}]
    session.create(f"{_RBAC}/clusterrolebindings", user, roleRef=role, subjects=subjects)
    asked = dict(
        zip(("verb", "group", "resource"), next(zip(*rule.values(), strict=True)), strict=True)
    )
    body = {"spec": {"user": user, "resourceAttributes": asked}}
    review = Request("create", "/apis/authorization.k8s.io/v1/subjectaccessreviews", body)
    eventually(lambda: session.server.require(review)["status"]["allowed"], f"{user} is bound")
    return user


def _harmless_requests(session: Session, resource: resources.Resource, part: str) -> list[Request]:
    """Return a request for each verb: dry runs on a missing object, and invalid reads."""
    scope = f"/namespaces/{session.namespace}" if resource.namespaced else ""
    collection = f"/api{'s' * bool(resource.group)}/{resource.api_version}{scope}/{resource.plural}"
    path, write = f"{collection}/{session.name}", _DRY_RUN | {"fieldManager": "a"}
    body = {
        "apiVersion": resource.api_version,
        "kind": resource.kind,
        "metadata": {"name": session.name},
    }
    read = {"resourceVersion": "invalid", "fieldSelector": f"metadata.name={session.name}"}
    watch = read | {"watch": "true"}
    requests = [
        Request("create", path if part else collection, body, write, part),
        *(Request(verb, path, body, write, part) for verb in ("update", "merge-patch", "apply")),
        *(Request("get", path, None, query, part) for query in (read, watch)),
        Request("delete", path, None, _DRY_RUN, part),
    ]
    if not part:
        requests += [Request("get", collection, None, query) for query in (read, watch)]
        requests.append(Request("delete", collection, None, read | _DRY_RUN))
    return requests


def watches(session: Session) -> Observations:
    """Replay writes through watches with a selector, as whole objects and as metadata."""
    start = session.server.require(Request("get", session.config_maps))["metadata"]
    yield from map(session.observe, session.writes(30))
    query = {"watch": "1", "timeoutSeconds": "2", "resourceVersion": start["resourceVersion"]}
    query["labelSelector"] = f"run={session.name}" + session.random.choice(["", ",side=in"])
    accept = JSON + session.random.choice(["", ";as=PartialObjectMetadata;g=meta.k8s.io;v=v1"])
    _, text, _ = session.server.send(
        Request("get", session.config_maps, None, query), {"Accept": accept}
    )
    for number, line in enumerate(text.splitlines()):
        yield f"event {number} as {accept}", _comparable(json.loads(line))


def protobuf_bodies(session: Session) -> Observations:
    """Create examples as protobuf, and compare the decoded responses."""
    allocating = ("Service", "CertificateSigningRequest", "Pod", "Job", "IPAddress")
    usable = [kind for kind in kinds.built_in() if kind.is_stored and kind.name not in allocating]
    for kind in session.random.sample(usable, 15):
        index = session.random.randrange(len(kind.examples))
        body = protobuf.encode(kind.example(index, session.name, session.namespace))
        request = Request(
            "create", kind.collection(session.namespace), body, _DRY_RUN | {"fieldManager": "a"}
        )
        code, text, _ = session.server.send(request, {"Content-Type": PROTOBUF, "Accept": PROTOBUF})
        yield f"{kind.name} {index}", (code, code < 300 and _comparable(json.loads(text)))


def webhooks(session: Session) -> Observations:
    """Compare the reviews that webhooks receive. The peer must run on this host."""
    hooks, path = session.hooks, "/apis/admissionregistration.k8s.io/v1/{}webhookconfigurations"
    mutation = patch({"op": "add", "path": "/metadata/labels/seen", "value": "yes"})
    hooks.answers["mutating"] = lambda review: mutation if review["object"] else {"allowed": True}
    hooks.answers["validating"] = lambda review: {"allowed": True}
    rule = {
        "operations": ["*"],
        "apiGroups": [""],
        "apiVersions": ["v1"],
        "resources": ["configmaps"],
    }
    for phase in ("mutating", "validating"):
        hook = {"name": "fuzz.ex.test", "rules": [rule], "sideEffects": "None",
                "objectSelector": {"matchLabels": {"run": session.name}},
                "admissionReviewVersions": [session.random.choice(["v1", "v1beta1"])],
                "clientConfig": hooks.client_config(phase)}  # fmt: skip
        session.create(path.format(phase), session.name, webhooks=[hook])
    marker = {"metadata": {"name": session.name, "labels": {"run": session.name}}}

    def reviews(request: Request) -> dict[str, Any]:
        hooks.calls.clear()
        outcome = session.observe(request)[1]
        # After a retry with a fresher object, only the last review of each phase counts.
        return {"outcome": outcome} | (_comparable(dict(hooks.calls)) if outcome[1] else {})

    probe = Request("create", session.config_maps, marker, _DRY_RUN)
    eventually(lambda: len(reviews(probe)) == 3, "the webhooks are called")
    for request in session.writes(30):
        yield str(request), reviews(request)


def definition_changes(session: Session) -> Observations:
    """Change a CRD's defaults, limits and storage version between writes in both versions."""
    group, choose = f"{session.name}.ex.test", session.random.choice
    definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
    spec = {"group": group, "scope": "Cluster", "names": {"plural": "kits", "kind": "Kit"}}
    for step in range(4):
        storage = choose(["v1", "v2"])
        spec["versions"] = [_version(name, storage, step, session.random) for name in ("v1", "v2")]
        if step:
            session.server.require(
                Request("merge-patch", f"{definitions}/kits.{group}", {"spec": spec})
            )
        else:
            session.create(definitions, f"kits.{group}", spec=spec)
        listing = Request("get", f"/apis/{group}/v1/kits")
        eventually(
            lambda r=listing, s=step: f"step {s}" in session.server.send(r)[2], "it is served"
        )
        for _ in range(6):
            version, name = f"{group}/{choose(['v1', 'v2'])}", choose("pq")
            body = {"apiVersion": version, "kind": "Kit", "metadata": {"name": name}}
            body["spec"] = {choose("abc"): choose([1, 5, 9])}
            path, query = f"/apis/{version}/kits", {"fieldManager": choose("mn")}
            create = Request("create", path, body, query)
            for request in (
                choose([create, Request("merge-patch", f"{path}/{name}", body, query)]),
                listing,
            ):
                yield session.observe(request)


def _version(name: str, storage: str, step: int, random: Random) -> dict[str, Any]:
    """Generate a CRD version. Its warning shows when a server has started to use it.

    All versions have the same fields. Otherwise kube-apiserver discards `managedFields`.
    """
    variants = [{}, {"default": 2}, {"maximum": 5}]
    fields = {key: {"type": "integer"} | random.choice(variants) for key in "ab"}
    schema = {"type": "object", "properties": {"spec": {"type": "object", "properties": fields}}}
    version = {"name": name, "served": True, "storage": name == storage, "deprecated": True}
    return version | {"deprecationWarning": f"step {step}", "schema": {"openAPIV3Schema": schema}}


WORKFLOWS: dict[str, Callable[[Session], Observations]] = {
    "permissions": permissions,
    "watches": watches,
    "protobuf": protobuf_bodies,
    "webhooks": webhooks,
    "definitions": definition_changes,
}


def compare(
    name: str, seed: int, servers: tuple[Server, Server], namespace: str, hooks: WebhookServer
) -> tuple[int, list[str]]:
    """Run a workflow on both servers. Returns the number of observations, and the differences."""
    observed = []
    for server in servers:
        with contextlib.ExitStack() as cleanup:
            session = Session(
                server, namespace, f"{namespace}-{seed}", Random(seed), hooks, cleanup
            )
            observed.append([*WORKFLOWS[name](session)])
    pairs = itertools.zip_longest(*observed, fillvalue=("", "<absent>"))
    differing = [(ours, peer) for ours, peer in pairs if ours != peer]
    return len(observed[1]), [f"{b[0] or a[0]}\n  {_locate(a[1], b[1])}" for a, b in differing]


def _locate(ours: Any, peer: Any) -> str:
    """Describe the first place at which two observations differ."""
    if isinstance(ours, list | tuple) and type(peer) is type(ours) and len(ours) == len(peer):
        ours, peer = dict(enumerate(ours)), dict(enumerate(peer))
    if isinstance(ours, dict) and isinstance(peer, dict):
        for key in ours | peer:
            if ours.get(key) != peer.get(key):
                return f".{key}{_locate(ours.get(key), peer.get(key))}"
    return f": ours {json.dumps(ours)}, peer {json.dumps(peer)}"
