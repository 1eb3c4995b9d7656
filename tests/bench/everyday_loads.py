"""The requests that operators, GitOps tools and kubectl send, for `scripts/bench api`.

Run as a program, this module is the admission and conversion webhook that those loads call.
"""

from __future__ import annotations

import asyncio
import base64
import contextlib
import itertools
import json
import ssl
import subprocess
import sys
import time
from collections.abc import AsyncIterator, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import orjson
import uvloop
from api_sides import CONNECTIONS, Side, Turns, named
from client_requests import (
    APPLY,
    CHANGE,
    MERGE,
    NOW,
    OBJECTS,
    PROTOBUF,
    SETUP,
    SHAPES,
    TABLE,
    WATCHES,
    Shape,
)
from pods import POD_SPEC, pod

from actors import collector
from actors.seams import system_seams
from actors.tasks import alongside
from cluster.client import Client, ClientConfig
from cluster.http.connection import Limits
from cluster.http.listener import HttpListener
from cluster.http.messages import Request, Response
from cluster.machinery import meta
from cluster.machinery.codec import protobuf
from cluster.machinery.meta import Object
from cluster.pki import Authority

GROUPS = (
    "custom",
    "converted",
    "apply",
    "kubectl",
    "protobuf",
    "admission",
    "definitions",
    "recorded",
)
DISCOVERY = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"
CRDS = "customresourcedefinitions.apiextensions.k8s.io"
ADMISSION = "admissionregistration.k8s.io"
WATCHERS, WATCHED, DEFINITIONS, CHANGES_PER_S = 10, 50, 50, 50
SETTLE_S = 3.0
"""Neither server reports when a webhook or policy takes effect."""
Load = Callable[[Side, float], Turns]


def groups(hook: Object, pod_template: Object) -> dict[str, Load]:
    loads = (
        partial(_custom, pod_template, None), partial(_custom, pod_template, hook), _apply,
        _kubectl, _protobuf, partial(_admission, hook), partial(_definitions, pod_template),
        _recorded,
    )  # fmt: skip
    return dict(zip(GROUPS, loads, strict=True))


@contextlib.asynccontextmanager
async def _client(config: ClientConfig) -> AsyncIterator[Client]:
    client = Client(config, system_seams(), "bench", timeout_s=120)
    try:
        yield client
    finally:
        await client.close()


# ---- custom resources


async def template(side: Side) -> Object:
    """Return the schema of a pod template, as operators embed it in their definitions."""
    async with _client(side.config) as client:
        document = json.loads((await client.raw("GET", "/openapi/v3/api/v1")).body)
    schemas = document["components"]["schemas"]

    def inline(schema: Object) -> Object:
        reference = (schema.get("allOf") or [schema])[0].get("$ref", "").rpartition("/")[2]
        if reference.endswith(("Quantity", "IntOrString")):
            return {"x-kubernetes-int-or-string": True}
        if reference.endswith("ObjectMeta"):
            labels = {"type": "object", "additionalProperties": {"type": "string"}}
            return {"type": "object", "properties": {"labels": labels, "annotations": labels}}
        schema = schemas[reference] if reference else schema
        found = {key: schema[key] for key in ("type", "format", "required") if key in schema}
        found |= {
            key: inline(schema[key]) for key in ("items", "additionalProperties") if key in schema
        }
        if "properties" in schema:
            found["properties"] = {
                name: inline(each) for name, each in schema["properties"].items()
            }
        return found

    return inline({"$ref": "io.k8s.api.core.v1.PodTemplateSpec"})


def _definition(group: str, plural: str, pod_template: Object, hook: Object | None) -> Object:
    """Return a definition with a pod template, defaults, list maps and five CEL rules."""

    def list_map(key: str, properties: Object, *rules: str) -> Object:
        item = {"type": "object", "required": [key], "properties": properties}
        item["x-kubernetes-validations"] = [{"rule": rule} for rule in rules]
        keyed = {"x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": [key]}
        return {"type": "array", "maxItems": 8, "items": item, **keyed}

    text, count = {"type": "string", "maxLength": 63}, {"type": "integer", "minimum": 0}
    pod_set = {
        "name": text,
        "count": count | {"default": 1},
        "minCount": count,
        "template": pod_template,
    }
    spec = {
        "type": "object",
        "properties": {
            "queue": text | {"pattern": "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"},
            "active": {"type": "boolean", "default": True},
            "podSets": list_map("name", pod_set, "self.?minCount.orValue(0) <= self.count"),
        },
        "x-kubernetes-validations": [
            {"rule": "self.podSets.exists(each, each.count > 0)"},
            {"rule": "self.podSets.all(each, each.name.matches('^[a-z-]+$'))"},
            {"rule": "self.queue == oldSelf.queue"},
        ],
    }  # fmt: skip
    condition = dict.fromkeys(("type", "status", "reason", "message"), text)
    conditions = list_map("type", condition, "self.status in ['True', 'False', 'Unknown']")
    status = {"type": "object", "properties": {"conditions": conditions}}
    schema = {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec, "status": status}}}
    versions = [
        {"name": name, "served": True, "storage": name == "v1", "schema": schema,
         "subresources": {"status": {}}}
        for name in (("v1", "v2") if hook else ("v1",))
    ]  # fmt: skip
    webhook = {"clientConfig": hook, "conversionReviewVersions": ["v1"]}
    return named("apiextensions.k8s.io/v1", "CustomResourceDefinition", f"{plural}.{group}") | {
        "spec": {
            "group": group, "scope": "Namespaced", "versions": versions,
            "names": {"plural": plural, "kind": plural.title()},
            "conversion": {"strategy": "Webhook", "webhook": webhook} if hook else None,
        }
    }  # fmt: skip


async def _install(client: Client, definition: Object) -> None:
    name = meta.name(await client.create(CRDS, definition))
    while not meta.condition_is(await client.get(CRDS, name), "Established"):
        await asyncio.sleep(0.05)


async def _custom(pod_template: Object, hook: Object | None, side: Side, seconds: float) -> Turns:
    group, title = f"{side.namespace}.example", "converted custom" if hook else "custom"
    version = f"{group}/{'v2' if hook else 'v1'}"
    async with _client(side.config) as client:
        await _install(client, _definition(group, "works", pod_template, hook))
    yield 5  # kube-apiserver delays creates for this long after an installation.
    path, head = (
        f"/apis/{version}/namespaces/{side.namespace}/works",
        named(version, "Works", "w-@"),
    )
    pod_sets = [{"name": "main", "count": 2, "template": {"spec": POD_SPEC}}]
    work = head | {"spec": {"queue": "q", "podSets": pod_sets}}
    if hook:  # The server opens its connections to the webhook.
        side.load("", SETTLE_S, "POST", f"{path}?dryRun=All", work)
    made = max(1, side.load(f"{title} creates", seconds, "POST", path, work) - CONNECTIONS)
    yield 0
    label = {"metadata": {"labels": {"round": "r#"}}}
    side.load(f"{title} updates", seconds, "PATCH", f"{path}/w-@", label, limit=made)
    yield 0
    status = head | {
        "status": {"conditions": [{"type": "Admitted", "status": "False", "message": "m#"}]}
    }
    target = f"{path}/w-@/status?fieldManager=bench"
    side.load(f"{title} status applies", seconds, "PATCH", target, status, limit=made, kind=APPLY)
    yield 0
    side.load(f"{title} lists", seconds, "GET", path, connections=1, per=await side.count(path))
    yield 0
    watched = min(made, WATCHED)
    mark = {"metadata": {"labels": {"watched": "yes", "round": "w#"}}}
    change = partial(side.load, "", seconds, "PATCH", f"{path}/w-@", mark, limit=watched)
    async with _client(side.config) as client:
        body, headers = b'{"metadata":{"labels":{"watched":"yes"}}}', {"Content-Type": MERGE}
        targets = (f"{path}/w-{number + 1}" for number in range(watched))
        await asyncio.gather(*(client.raw("PATCH", t, body=body, headers=headers) for t in targets))
    # wrk abandons its last requests, so an object may be missing.
    count = await side.count(f"{path}?labelSelector=watched")
    target = f"{path}?watch=1&resourceVersion=0&labelSelector=watched"
    await side.watch(f"{title} deliveries to 100 watchers", target, 100, count, change)


async def _definitions(pod_template: Object, side: Side, seconds: float) -> Turns:
    group = f"{side.namespace}.example"
    definitions = [_definition(group, f"kind{n}s", pod_template, None) for n in range(DEFINITIONS)]
    async with _client(side.config) as client:
        begun_s = time.monotonic()
        await asyncio.gather(*(_install(client, each) for each in definitions))
        rate = DEFINITIONS / (time.monotonic() - begun_s)
        side.figures["installations of large CRDs", "per s"].append(rate)
        yield SETTLE_S
        side.load("discovery", seconds, "GET", "/apis", accept=DISCOVERY)
        yield 0
        side.load("OpenAPI documents", seconds, "GET", "/openapi/v3/apis/apps/v1", connections=8)
        yield 0
        for each in definitions:
            await client.delete(CRDS, meta.name(each))


# ---- built-in kinds


async def _apply(side: Side, seconds: float) -> Turns:
    def deployment(note: str) -> Object:
        labels = {"app": "d-@"}
        pods = {"metadata": {"labels": labels}, "spec": POD_SPEC}
        spec = {
            "replicas": 0,
            "paused": True,
            "selector": {"matchLabels": labels},
            "template": pods,
        }
        metadata = {"name": "d-@", "annotations": {"note": note}}
        return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}

    path = f"/apis/apps/v1/namespaces/{side.namespace}/deployments/d-@?fieldManager=bench"
    apply = partial(side.load, method="PATCH", path=path, kind=APPLY, limit=200)
    for name, note in (("applies with a change", "#"), ("applies without a change", "same")):
        yield 0
        apply("", seconds, body=deployment("same"))
        yield SETTLE_S  # The controllers update each Deployment's status.
        apply(name, seconds, body=deployment(note))


async def _fill(side: Side) -> None:
    async with _client(side.config) as client:
        pods = (pod(f"pod-{number + 1}") for number in range(OBJECTS))
        await asyncio.gather(*(client.create("pods", each, side.namespace) for each in pods))


async def _kubectl(side: Side, seconds: float) -> Turns:
    await _fill(side)
    yield 0
    side.load(f"Tables of {OBJECTS} pods", seconds, "GET", f"pods?limit={OBJECTS}", accept=TABLE)
    yield 0
    side.load("YAML lists of 20 pods", seconds, "GET", "pods?limit=20", accept="application/yaml")
    yield 0
    side.load("lists that select nothing", seconds, "GET", "pods?labelSelector=app+in+(a,b)")
    yield 0
    endpoints = [
        {"addresses": [f"10.1.0.{n + 1}"], "conditions": {"ready": True}, "nodeName": f"node-{n}"}
        for n in range(100)
    ]
    slice_ = named("discovery.k8s.io/v1", "EndpointSlice", "slice-@")
    slice_ |= {"addressType": "IPv4", "endpoints": endpoints, "ports": [{"port": 80}]}
    path = f"/apis/discovery.k8s.io/v1/namespaces/{side.namespace}/endpointslices?dryRun=All"
    side.load("dry runs with 100 endpoints", seconds, "POST", path, slice_)
    yield 0
    side.connect("new connections with a token", seconds, with_certificate=False)
    yield 0
    side.connect("new connections with a certificate", seconds, with_certificate=True)


async def _protobuf(side: Side, seconds: float) -> Turns:
    await _fill(side)
    yield 0
    load = partial(side.load, kind=PROTOBUF, accept=PROTOBUF)
    load("protobuf gets", seconds, "GET", "pods/pod-@", limit=OBJECTS)
    yield 0
    load("protobuf lists", seconds, "GET", "pods", connections=1, per=OBJECTS)
    yield 0
    body = protobuf.encode(pod("") | {"metadata": {"generateName": "generated-"}})
    load("protobuf creates", seconds, "POST", "pods", body)
    yield 0
    created = side.load("", seconds + 2, "POST", "pods", pod("old-@")) - CONNECTIONS
    load("protobuf deletes", seconds, "DELETE", "pods/old-@", protobuf.encode(NOW), limit=created)


async def _recorded(side: Side, seconds: float) -> Turns:
    """Send the requests of `client_requests`. Pods change while they are listed."""

    async def send(shape: Shape, obj: int, request: int) -> None:
        target, body = shape.target(side.namespace, obj), shape.content(obj, request)
        headers = {"Content-Type": shape.kind}
        response = await client.raw(shape.method, target, body=body, headers=headers)
        assert response.status < 300, response.body

    async def change() -> None:
        for number in itertools.count():
            pause = asyncio.sleep(1 / CHANGES_PER_S)
            await asyncio.gather(send(CHANGE, number % OBJECTS + 1, time.monotonic_ns()), pause)

    async with _client(side.config) as client:
        for shape in SETUP.values():
            await asyncio.gather(*(send(shape, n + 1, 0) for n in range(OBJECTS)))
        for name, shape in SHAPES.items():
            yield 0
            async with alongside(*([change()] if shape.is_list else ())):
                await asyncio.to_thread(
                    side.load, name, seconds, shape.method, shape.target(side.namespace, "@"),
                    shape.body, limit=OBJECTS, kind=shape.kind, accept=shape.accept,
                    gzip=shape.gzip, connections=8 if shape.is_list else CONNECTIONS,
                )  # fmt: skip
        for name, (selector, accept) in WATCHES.items():
            yield 0
            version = (await client.list("pods", side.namespace, limit=1))["metadata"][
                "resourceVersion"
            ]
            target = f"/api/v1/namespaces/{side.namespace}/pods?watch=1&resourceVersion={version}"
            patch = {"status": {"message": f"{name} #"}}
            load = partial(
                side.load, "", seconds, "PATCH", "pods/pod-@/status", patch, limit=OBJECTS
            )
            await side.watch(f"{name} events", target + selector, WATCHERS, 0, load, accept)
        yield 0
        await client.delete_collection("secrets", side.namespace)


async def _admission(hook: Object, side: Side, seconds: float) -> Turns:
    """Create pods under a mutating and a validating webhook, and then under a policy."""
    rules = [
        {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
    ]
    own = {"namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": side.namespace}}}
    webhook = {"name": "bench.example.com", "clientConfig": hook, "rules": rules, **own,
               "sideEffects": "None", "admissionReviewVersions": ["v1"]}  # fmt: skip
    rule = {"expression": "object.spec.containers.all(c, c.image.startsWith('registry.example/'))"}
    policy = {"matchConstraints": {"resourceRules": rules, **own}, "validations": [rule]}
    binding = {"policyName": side.namespace, "validationActions": ["Deny"]}
    setups = {
        "webhooks": {"MutatingWebhookConfiguration": {"webhooks": [webhook]},
                     "ValidatingWebhookConfiguration": {"webhooks": [webhook]}},
        "policy": {"ValidatingAdmissionPolicy": {"spec": policy},
                   "ValidatingAdmissionPolicyBinding": {"spec": binding}},
    }  # fmt: skip
    async with _client(side.config) as client:
        for name, objects in setups.items():
            plurals = {
                kind: f"{kind.lower()}s.{ADMISSION}".replace("ys.", "ies.") for kind in objects
            }
            for kind, body in objects.items():
                await client.create(
                    plurals[kind], named(f"{ADMISSION}/v1", kind, side.namespace) | body
                )
            try:
                yield SETTLE_S
                side.load(
                    "", SETTLE_S, "POST", "pods", pod(f"first-{name}-@")
                )  # Connects to webhooks.
                side.load(
                    f"creates under admission {name}", seconds, "POST", "pods", pod(f"{name}-@")
                )
            finally:
                for plural in plurals.values():
                    await client.delete(plural, side.namespace)


# ---- the webhook


@contextlib.contextmanager
def serving_webhooks(folder: Path) -> Iterator[Object]:
    """Run the webhook in a process of its own, and provide its `clientConfig`."""
    authority = Authority.create("bench")
    pair, file = authority.issue("webhook", names=["127.0.0.1"]), folder / "webhook.pem"
    file.write_bytes(pair.certificate + pair.key)
    command = [sys.executable, __file__, str(file)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        try:
            url = f"https://127.0.0.1:{int(process.stdout.readline())}/"
            yield {"url": url, "caBundle": base64.b64encode(authority.pair.certificate).decode()}
        finally:
            process.kill()


async def _review(request: Request) -> Response:
    review = orjson.loads(request.body)
    asked = review.pop("request")
    response: dict[str, Any] = {"uid": asked["uid"], "allowed": True}
    if review["kind"] == "ConversionReview":
        objects = [each | {"apiVersion": asked["desiredAPIVersion"]} for each in asked["objects"]]
        response = {
            "uid": asked["uid"],
            "result": {"status": "Success"},
            "convertedObjects": objects,
        }
    return Response(200, orjson.dumps(review | {"response": response}))


async def _serve(pem: str) -> None:
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(pem)
    listener = HttpListener(system_seams(), _review, Limits(body_bytes=1 << 28))
    await listener.start("127.0.0.1", 0, context)
    print(listener.port, flush=True)
    await asyncio.Event().wait()


if __name__ == "__main__":
    collector.calm()
    uvloop.run(_serve(sys.argv[1]))
