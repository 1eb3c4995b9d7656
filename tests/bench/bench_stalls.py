"""How long the most expensive requests delay a second client of the API server.

usage: scripts/bench stalls [--scale 1.0] [WORD...]

One API server process runs over one store member. While each request is in progress, a second
user sends consistent GETs back to back. The result is the slowest GET, and the most CPU time that
the server process used during one GET, which does not depend on the load of the host.
WORD selects the cases whose names contain it.
"""

from __future__ import annotations

import argparse
import asyncio
import http.client
import ssl
import tempfile
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any, NamedTuple

from figures import tell
from orjson import dumps

from cluster.faults.servers.processes import ServerProcesses
from cluster.machinery.codec import protobuf, yaml_codec

JSON, YAML = "application/json", "application/yaml"
PROTOBUF, APPLY = "application/vnd.kubernetes.protobuf", "application/apply-patch+yaml"
TABLE = "application/json;as=Table;v=v1;g=meta.k8s.io"
PODS, MAPS = "/api/v1/namespaces/default/pods", "/api/v1/namespaces/default/configmaps"
CRDS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
THINGS = "/apis/example.com/v1/namespaces/default/things"


class Case(NamedTuple):
    name: str
    method: str
    path: str
    body: bytes = b""
    media_type: str = JSON


def named(kind: str, name: str, api_version: str = "v1", **fields: Any) -> dict[str, Any]:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def definition(properties: int) -> dict[str, Any]:
    rule = {"type": "integer", "x-kubernetes-validations": [{"rule": "self >= 0"}]}
    fields = {f"f{n}": rule for n in range(properties)}
    fields["free"] = {"x-kubernetes-preserve-unknown-fields": True}
    fields["numbers"] = {"type": "array", "maxItems": 500_000, "items": rule}
    schema = {"openAPIV3Schema": {"type": "object", "properties": fields}}
    spec = {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "things", "kind": "Thing"},
        "versions": [{"name": "v1", "served": True, "storage": True, "schema": schema}],
    }
    return named("CustomResourceDefinition", "things.example.com", "apiextensions.k8s.io/v1",
                 spec=spec)  # fmt: skip


def cases(scale: float) -> Iterator[Case]:
    """Later cases read and change the objects that earlier cases create."""

    def count(full: int) -> range:
        return range(int(full * scale))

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
    selector = ",".join(f"!k{n}" for n in count(100_000))
    yield Case("long label selector", "GET", f"{PODS}?labelSelector={selector}")
    yield Case("CRD with many rules", "POST", CRDS, dumps(definition(len(count(5000)))))
    for field, value in (
        ("numbers", [0] * len(count(200_000))),
        ("free", [[]] * len(count(900_000))),
    ):
        thing = named("Thing", field, "example.com/v1", **{field: value})
        yield Case(f"custom resource: {field}", "POST", THINGS, dumps(thing))


def connect(servers: ServerProcesses, name: str) -> http.client.HTTPSConnection:
    files = servers.user(name, ["system:masters"])
    context = ssl.create_default_context(cafile=files["ca"])
    context.load_cert_chain(files["cert"], files["key"])
    return http.client.HTTPSConnection(servers.addresses["a0"], context=context, timeout=120)


def send(connection: http.client.HTTPSConnection, case: Case) -> tuple[int, int]:
    """Return the status code and the size of the response."""
    header = "Content-Type" if case.body else "Accept"
    connection.request(case.method, case.path, case.body or None, {header: case.media_type})
    response = connection.getresponse()
    return response.status, len(response.read())


def measure(servers: ServerProcesses, case: Case) -> None:
    cpu_clock = (~servers.pid("a0") << 3) | 2  # Linux's CPU clock of another process.
    first, second = connect(servers, "first"), connect(servers, "second")
    probe = Case("probe", "GET", "/api/v1/namespaces/default")
    send(second, probe)
    delay_s = cpu_s = 0.0
    with ThreadPoolExecutor(1) as pool:
        sent, end_s = pool.submit(send, first, case), float("inf")
        while (start_s := time.monotonic()) < end_s:
            start_cpu_s = time.clock_gettime(cpu_clock)
            assert send(second, probe)[0] == 200
            delay_s = max(delay_s, time.monotonic() - start_s)
            cpu_s = max(cpu_s, time.clock_gettime(cpu_clock) - start_cpu_s)
            if sent.done():  # The watch cache may still be processing the object.
                end_s = min(end_s, start_s + 0.5)
    code, size = sent.result()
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
