"""How long the most expensive requests delay a second client of the API server.

usage: scripts/bench stalls [--scale 1.0] [WORD...]

One API server process runs over one store member. While each request is in progress, a second
user sends consistent GETs, or the case's own probe, back to back. The result is the slowest probe,
and the most CPU time that the server process used during one probe, which does not depend on the
load of the host. WORD selects the cases whose names contain it, such as "threads:".
"""

from __future__ import annotations

import argparse
import asyncio
import http.client
import ssl
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from figures import tell
from orjson import dumps

from campaigns.servers.processes import ServerProcesses
from cluster.machinery.codec import protobuf, yaml_codec

JSON, YAML = "application/json", "application/yaml"
PROTOBUF, APPLY = "application/vnd.kubernetes.protobuf", "application/apply-patch+yaml"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
PODS, MAPS = "/api/v1/namespaces/default/pods", "/api/v1/namespaces/default/configmaps"
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
THINGS = "/apis/example.com/v1/namespaces/default/things"
QUOTAS = "/api/v1/namespaces/default/resourcequotas"
POLICIES = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"
OPENAPI_PROTOBUF = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"
ADMISSION, RBAC = "admissionregistration.k8s.io/v1", "rbac.authorization.k8s.io/v1"
SECRETS = "/api/v1/namespaces/default/secrets"
ON_SECRETS = {
    "apiGroups": [""],
    "apiVersions": ["v1"],
    "operations": ["*"],
    "resources": ["secrets"],
}

Count = Callable[[int], range]


class Case(NamedTuple):
    name: str
    method: str
    path: str
    body: bytes = b""
    media_type: str = JSON
    repeat: int = 1
    until_found: bool = False
    users: int = 1
    """How many users send the request at the same time."""
    probe: Case | None = None
    """What the second client sends instead of a GET of a Namespace."""
    watches: Sequence[str] = ()
    """The paths of watches that the first user keeps open meanwhile."""


def named(kind: str, name: str, api_version: str = "v1", **fields: Any) -> dict[str, Any]:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def definition(kind: str, fields: dict[str, Any]) -> bytes:
    plural = f"{kind.lower()}s"
    schema = {"openAPIV3Schema": {"type": "object", "properties": fields}}
    spec = {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": plural, "kind": kind},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    name = f"{plural}.example.com"
    return dumps(named("CustomResourceDefinition", name, "apiextensions.k8s.io/v1", spec=spec))


def cases(scale: float) -> Iterator[Case]:
    """Later cases read and change the objects that earlier cases create."""

    def count(full: int) -> range:
        return range(int(full * scale))

    for group in (object_cases, selector_cases, quota_cases, definition_cases, policy_cases):
        yield from group(count)
    for group in (thread_cases, reader_cases, admission_cases, role_cases):
        yield from group(count)
    for group in (device_cases, cache_cases, label_cases):
        yield from group(count)


def object_cases(count: Count) -> Iterator[Case]:
    empty = named("Pod", "empty", spec={"containers": [{} for _ in count(100_000)]})
    containers = [{"name": f"c{n}", "image": "i"} for n in count(10_000)]
    valid = named("Pod", "valid", spec={"containers": containers})
    keys = named("ConfigMap", "keys", data={f"k{n:x}": "" for n in count(150_000)})
    aliases = "a0: &a0 [x]\n" + "".join(f"a{n + 1}: &a{n + 1} [*a{n},*a{n}]\n" for n in range(20))
    yield Case("YAML: nested aliases", "POST", MAPS, aliases.encode(), YAML)
    yield Case("JSON: empty containers", "POST", PODS, dumps(empty))
    yield Case("protobuf: empty containers", "POST", PODS, protobuf.encode(empty), PROTOBUF)
    yield Case("JSON: empty lists", "POST", MAPS, dumps({"x": [[] for _ in count(1_000_000)]}))
    yield Case("JSON: valid containers", "POST", PODS, dumps(valid))
    yield Case("JSON: many keys", "POST", MAPS, dumps(keys))
    yield Case("YAML: many keys", "PUT", f"{MAPS}/keys", yaml_codec.encode(keys), YAML)
    yield Case("protobuf: many keys", "PUT", f"{MAPS}/keys", protobuf.encode(keys), PROTOBUF)
    yield Case("apply: many keys", "PATCH", f"{MAPS}/keys?fieldManager=b", dumps(keys), APPLY)
    for kind in ("merge", "strategic-merge"):
        patch = dumps({"metadata": {"labels": {kind: "x"}}})
        yield Case(
            f"{kind} patch", "PATCH", f"{PODS}/valid", patch, f"application/{kind}-patch+json"
        )
    for name, accepted in (("YAML", YAML), ("protobuf", PROTOBUF), ("Table", TABLE)):
        yield Case(f"{name}: read many keys", "GET", f"{MAPS}/keys", b"", accepted)
    yield Case("protobuf: watch", "GET", f"{PODS}?watch=1&timeoutSeconds=1", b"", PROTOBUF)


def selector_cases(count: Count) -> Iterator[Case]:
    small = dumps({"metadata": {"generateName": "small-"}})
    yield Case("selector: create small objects", "POST", MAPS, small, repeat=len(count(200)))
    labels = "labelSelector=" + ",".join(f"!k{n}" for n in count(100_000))
    fields = "fieldSelector=" + ",".join(f"metadata.name!={n}" for n in count(40_000))
    for name, query in (("labels", labels), ("fields", fields)):
        yield Case(f"selector: list by {name}", "GET", f"{MAPS}?{query}", b"", TABLE)
        watch = f"{MAPS}?watch=1&timeoutSeconds=1&resourceVersion=1&{query}"
        yield Case(f"selector: watch by {name}", "GET", watch)


def quota_cases(count: Count) -> Iterator[Case]:
    small = dumps({"metadata": {"generateName": "counted-"}})
    hard = {"configmaps": "1"} | {f"count/r{n}.example.com": str(n) for n in count(40_000)}
    yield Case("quota: many limits", "POST", QUOTAS, dumps(quota("many", hard)))
    yield Case("quota: recount large objects", "POST", MAPS, small)
    yield Case("quota: delete", "DELETE", f"{QUOTAS}/many")
    yield Case("quota: limit pods", "POST", QUOTAS, dumps(quota("pods", {"requests.cpu": "1M"})))
    containers = [
        {"name": f"c{n}", "image": "i", "resources": {"requests": {"cpu": f"{n + 1}m"}}}
        for n in count(10_000)
    ]
    pod = named("Pod", "counted", spec={"containers": containers})
    yield Case("quota: charge many containers", "POST", PODS, dumps(pod))
    yield Case("quota: release many containers", "DELETE", f"{PODS}/counted")


def quota(name: str, hard: dict[str, str]) -> dict[str, Any]:
    return named("ResourceQuota", name, spec={"hard": hard})


def definition_cases(count: Count) -> Iterator[Case]:
    rule = {"type": "integer", "x-kubernetes-validations": [{"rule": "self >= 0"}]}
    texts = {"type": "array", "items": {"type": "string"}, "default": ["x"] * 1000}
    fields: dict[str, Any] = {f"f{n}": rule for n in count(5000)}
    fields["free"] = {"x-kubernetes-preserve-unknown-fields": True}
    fields["numbers"] = {"type": "array", "maxItems": 500_000, "items": rule}
    fields["defaults"] = {"type": "array", "items": {"type": "object", "properties": {"a": texts}}}
    yield Case("CRD with many rules", "POST", CRDS, definition("Thing", fields))
    yield Case("CRD: wait until it is served", "GET", THINGS, until_found=True)
    for field, value in (
        ("numbers", [0] * len(count(200_000))),
        ("free", [[]] * len(count(900_000))),
        ("defaults", [{}] * len(count(1200))),
    ):
        thing = named("Thing", field, "example.com/v1", **{field: value})
        yield Case(f"CRD: custom resource with {field}", "POST", THINGS, dumps(thing))
    wide = {f"f{n}": {"type": "string"} for n in count(50_000)}
    for n in range(4):
        yield Case(f"CRD with many fields, {n + 1} of 4", "POST", CRDS, definition(f"W{n}", wide))
    yield Case("CRD: small, after large ones", "POST", CRDS, definition("Small", {}))
    yield Case("CRD: wait for all", "GET", "/apis/example.com/v1/smalls", until_found=True)
    yield Case("OpenAPI: v3 index", "GET", "/openapi/v3")
    yield Case("OpenAPI: v3 group", "GET", "/openapi/v3/apis/example.com/v1")
    yield Case("OpenAPI: v2 JSON", "GET", "/openapi/v2")
    yield Case("OpenAPI: v2 protobuf", "GET", "/openapi/v2", b"", OPENAPI_PROTOBUF)


def policy_cases(count: Count) -> Iterator[Case]:
    spec = {
        "matchConstraints": {"resourceRules": [ON_SECRETS]},
        "validations": [{"expression": f"object.metadata.name != 'n{n}'"} for n in count(10_000)],
    }
    policy = named("ValidatingAdmissionPolicy", "p", "admissionregistration.k8s.io/v1", spec=spec)
    yield Case("policy: many expressions", "POST", POLICIES, dumps(policy))
    yield Case("policy: next write", "POST", MAPS, dumps(named("ConfigMap", "after-policy")))


def dry_run(size_bytes: int = 0) -> Case:
    """Return a write that passes through admission, for use as a probe."""
    body = dumps(named("ConfigMap", "probe", data={"a": "x" * size_bytes}))
    return Case("probe", "POST", f"{MAPS}?dryRun=All", body)


def namespace(group: str) -> Case:
    return Case(
        f"{group}: namespace", "POST", "/api/v1/namespaces", dumps(named("Namespace", group))
    )


def thread_cases(count: Count) -> Iterator[Case]:
    keys = named("ConfigMap", "threads", data={f"k{n:x}": "" for n in count(150_000)})
    busy = Case("", "POST", f"{MAPS}?dryRun=All", yaml_codec.encode(keys), YAML, users=4)
    yield busy._replace(name="threads: four users, small probe")
    yield busy._replace(name="threads: four users, probe of 100 kB", probe=dry_run(100_000))


def reader_cases(count: Count) -> Iterator[Case]:
    path = "/apis/example.com/v1/namespaces/{}/reads"
    item = {"type": "object", "properties": {"a": {"type": "string", "default": "x"}}}
    fields = {"items": {"type": "array", "items": item}}
    yield namespace("readers")
    yield Case("readers: CRD", "POST", CRDS, definition("Read", fields))
    yield Case("readers: wait", "GET", path.format("default"), until_found=True)
    small = dumps(named("Read", "small", "example.com/v1"))
    yield Case("readers: small object", "POST", path.format("default"), small)
    for verb, suffix in (("get", "/small"), ("list", "")):
        large = dumps(named("Read", verb, "example.com/v1", items=[{}] * len(count(200_000))))
        probe = Case("probe", "GET", path.format("default") + suffix)
        name = f"readers: {verb} during defaulting"
        yield Case(name, "POST", path.format("readers"), large, probe=probe)


def admission_cases(count: Count) -> Iterator[Case]:
    def hook(number: int) -> dict[str, Any]:
        expression = f"object.metadata.name == 'n{number}-{{}}'"
        return {
            "name": f"h{number}.example.com",
            "clientConfig": {"service": {"namespace": "default", "name": "none"}},
            "rules": [ON_SECRETS],
            "sideEffects": "None",
            "admissionReviewVersions": ["v1"],
            "matchConditions": [
                {"name": f"c{n}", "expression": expression.format(n)} for n in range(64)
            ],
        }

    hooks = f"/apis/{ADMISSION}/validatingwebhookconfigurations"
    many = named(
        "ValidatingWebhookConfiguration", "w", ADMISSION, webhooks=[*map(hook, count(300))]
    )
    write = Case("", "POST", f"{SECRETS}?dryRun=All", dumps(named("Secret", "s")))
    yield Case("admission: many matchConditions", "POST", hooks, dumps(many), probe=dry_run())
    yield write._replace(name="admission: match the conditions", probe=dry_run())
    yield Case("admission: delete the webhooks", "DELETE", f"{hooks}/w")

    parameters = named("ConfigMap", "", data={f"k{n:x}": "" for n in count(150_000)})
    parameters["metadata"] = {"generateName": "parameters-", "labels": {"parameters": "yes"}}
    yield Case("admission: large parameters", "POST", MAPS, dumps(parameters), repeat=6)
    spec = {
        "matchConstraints": {"resourceRules": [ON_SECRETS]},
        "validations": [{"expression": "true"}],
    }
    kind = {"paramKind": {"apiVersion": "v1", "kind": "ConfigMap"}}
    policy = named("ValidatingAdmissionPolicy", "q", ADMISSION, spec=spec | kind)
    yield Case("admission: policy", "POST", POLICIES, dumps(policy))
    selected = {
        "selector": {"matchLabels": {"parameters": "yes"}},
        "parameterNotFoundAction": "Deny",
    }
    bound = {"policyName": "q", "validationActions": ["Deny"], "paramRef": selected}
    binding = named("ValidatingAdmissionPolicyBinding", "q", ADMISSION, spec=bound)
    yield Case("admission: binding", "POST", f"{POLICIES[:-3]}ybindings", dumps(binding))
    yield write._replace(name="admission: read the parameters")


def role_cases(count: Count) -> Iterator[Case]:
    path = f"/apis/{RBAC}/namespaces/default"
    rules = [{"verbs": ["get"], "apiGroups": [""], "resources": [f"r{n}"]} for n in count(50_000)]
    yield Case(
        "roles: many rules", "POST", f"{path}/roles", dumps(named("Role", "r", RBAC, rules=rules))
    )
    subjects = [{"kind": "User", "name": f"u{n}"} for n in count(80_000)]
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "r"}
    binding = named("RoleBinding", "r", RBAC, roleRef=role, subjects=subjects)
    yield Case("roles: many subjects", "POST", f"{path}/rolebindings", dumps(binding))
    asked = {
        "user": "u0",
        "resourceAttributes": {"namespace": "default", "verb": "get", "resource": "x"},
    }
    review = named("SubjectAccessReview", "", "authorization.k8s.io/v1", spec=asked)
    reviews = "/apis/authorization.k8s.io/v1/subjectaccessreviews"
    yield Case("roles: search the rules", "POST", reviews, dumps(review))


def device_cases(count: Count) -> Iterator[Case]:
    api, path = "resource.k8s.io/v1", "/api/v1/namespaces/devices"
    gpus = named("DeviceClass", "gpu", api, spec={"extendedResourceName": "example.com/gpu"})
    yield namespace("devices")
    yield Case("devices: class", "POST", f"/apis/{api}/deviceclasses", dumps(gpus))
    limits = {"limits": {"example.com/gpu": "1"}}
    containers = [{"name": f"c{n}", "image": "i", "resources": limits} for n in count(10_000)]
    pod = named("Pod", "", spec={"containers": containers}) | {"metadata": {"generateName": "p"}}
    yield Case("devices: large pods", "POST", f"{path}/pods", dumps(pod), repeat=4)
    hard = dumps(quota("gpus", {"requests.example.com/gpu": "1"}))
    yield Case("devices: quota", "POST", f"{path}/resourcequotas", hard)
    small = named("Pod", "small", spec={"containers": containers[:1]})
    yield Case("devices: recount the quota", "POST", f"{path}/pods", dumps(small))


def cache_cases(count: Count) -> Iterator[Case]:
    labels = {"name": "labels", "labels": {f"{n:x}": "" for n in count(240_000)}}
    yield Case("cache: many labels", "POST", MAPS, dumps({"metadata": labels}))
    container = {"name": "c", "image": "i", "env": [{"name": "a"}] * len(count(200_000))}
    pod = named("Pod", "cache", spec={"containers": [container]})
    yield Case("cache: selectable fields", "POST", PODS, dumps(pod))
    target = {"type": "Utilization", "averageUtilization": 1}
    metrics = [{"type": "Resource", "resource": {"name": "m", "target": target}}]
    scaled = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "d"}
    spec = {"scaleTargetRef": scaled, "maxReplicas": 1, "metrics": metrics * len(count(29_000))}
    scaler = named("HorizontalPodAutoscaler", "cache", "autoscaling/v2", spec=spec)
    path = "/apis/autoscaling/v2/namespaces/default/horizontalpodautoscalers"
    yield Case("cache: two versions", "POST", path, dumps(scaler))


def label_cases(count: Count) -> Iterator[Case]:
    path, keys = "/api/v1/namespaces/labels/configmaps", [f"k{n}" for n in count(10_000)]
    labelled = dumps({"metadata": {"generateName": "l-", "labels": dict.fromkeys(keys, "")}})
    query = f"{path}?labelSelector={','.join(f'{key}!=x' for key in keys)}"
    yield namespace("labels")
    yield Case("labels: create objects", "POST", path, labelled, repeat=len(count(150)))
    yield Case("labels: list", "GET", query, b"", TABLE)
    yield Case(
        "labels: watch from the start", "GET", f"{query}&watch=1&timeoutSeconds=1", b"", TABLE
    )
    watch = f"{query},!w{{}}&watch=1&sendInitialEvents=false&resourceVersionMatch=NotOlderThan"
    watches = [watch.format(n) for n in count(100)]
    yield Case("labels: write with many watches", "POST", path, labelled, watches=watches)


def connect(servers: ServerProcesses, name: str) -> http.client.HTTPSConnection:
    files = servers.user(name, ["system:masters"])
    context = ssl.create_default_context(cafile=files["ca"])
    context.load_cert_chain(files["cert"], files["key"])
    return http.client.HTTPSConnection(servers.addresses["a0"], context=context, timeout=120)


def send(connection: http.client.HTTPSConnection, case: Case) -> tuple[int, int]:
    """Return the status code and the size of the response."""
    header = "Content-Type" if case.body else "Accept"
    for _ in range(1000 if case.until_found else max(case.repeat, 1)):
        connection.request(case.method, case.path, case.body or None, {header: case.media_type})
        response = connection.getresponse()
        size = len(response.read())
        if case.until_found:
            if response.status != 404:
                break
            time.sleep(0.1)
    return response.status, size


def measure(servers: ServerProcesses, case: Case) -> None:
    cpu_clock = (~servers.pid("a0") << 3) | 2  # Linux's CPU clock of another process.
    senders = [connect(servers, f"first-{n}") for n in range(case.users)]
    second = connect(servers, "second")
    watchers = [connect(servers, "first-0") for _ in case.watches]
    streams = []
    for watcher, path in zip(watchers, case.watches, strict=True):
        watcher.request("GET", path)
        streams.append(watcher.getresponse())
        assert streams[-1].status == 200
    probe = case.probe or Case("probe", "GET", "/api/v1/namespaces/default")
    send(second, probe)
    delay_s = cpu_s = 0.0
    with ThreadPoolExecutor(case.users) as pool:
        sent, end_s = [pool.submit(send, each, case) for each in senders], float("inf")
        while (start_s := time.monotonic()) < end_s:
            start_cpu_s = time.clock_gettime(cpu_clock)
            assert send(second, probe)[0] in (200, 201)
            delay_s = max(delay_s, time.monotonic() - start_s)
            cpu_s = max(cpu_s, time.clock_gettime(cpu_clock) - start_cpu_s)
            if all(
                each.done() for each in sent
            ):  # The watch cache may still be processing the object.
                end_s = min(end_s, start_s + 0.5)
    for each in (*streams, *watchers):
        each.close()
    code, size = max(each.result() for each in sent)
    facts = {"status": code, "request_bytes": len(case.body), "response_bytes": size}
    tell(case.name, "s", delay_s, None, server_cpu_s=round(cpu_s, 3), **facts)


def main() -> None:
    parser = argparse.ArgumentParser(usage=(__doc__ or "").partition("usage: ")[2])
    parser.add_argument("--scale", type=float, default=1.0)
    parser.add_argument("words", nargs="*")
    asked = parser.parse_args()
    with tempfile.TemporaryDirectory(prefix="rk-") as directory:
        servers = ServerProcesses(Path(directory), servers=1, members=1)
        try:
            servers.store.start()
            servers.start()
            asyncio.run(servers.ready())
            for case in cases(asked.scale):
                if not asked.words or any(word in case.name for word in asked.words):
                    measure(servers, case)
        finally:
            servers.stop()


if __name__ == "__main__":
    main()
