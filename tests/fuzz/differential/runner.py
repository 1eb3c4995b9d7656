"""Runs scenarios against two servers, collects the differences and removes what it created."""

from __future__ import annotations

import contextlib
import dataclasses
import http.client
import ipaddress
import json
import re
import secrets
import threading
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field
from functools import cached_property, partial
from random import Random
from urllib.parse import urlsplit

from fuzz.differential import comparison, kinds, known
from fuzz.differential.comparison import Difference, Response
from fuzz.differential.kinds import Kind, Object
from fuzz.differential.scenarios import CONTENT_TYPES, Request, Scenario

from cluster.client.config import ClientConfig
from cluster.machinery.codec import protobuf

_DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
_NAMESPACES = "/api/v1/namespaces"
_WARNING = re.compile(r'299 - "((?:[^"\\]|\\.)*)"')
_TIMEOUT_S = 120
_IDLE_S = 10


class SetupError(Exception):
    """A connection broke, or a request that prepares or cleans up a run failed."""


class Server:
    """An API server. Each thread has its own persistent connection."""

    def __init__(self, kubeconfig: str) -> None:
        config = ClientConfig.from_kubeconfig(kubeconfig)
        self.address, self._tls = urlsplit(config.servers[0]).netloc, config.tls()
        self._headers = {"Authorization": f"Bearer {config.token}"} if config.token else {}
        self._connections: dict[int, http.client.HTTPSConnection] = {}
        self._last_used_s: dict[int, float] = {}

    def close(self) -> None:
        for connection in self._connections.values():
            connection.close()

    def _connection(self) -> http.client.HTTPSConnection:
        thread = threading.get_ident()
        if thread not in self._connections:
            self._connections[thread] = http.client.HTTPSConnection(
                self.address, context=self._tls, timeout=_TIMEOUT_S
            )
        elif time.monotonic() - self._last_used_s[thread] > _IDLE_S:
            self._connections[thread].close()  # The server may be closing it; the next use reopens.
        self._last_used_s[thread] = time.monotonic()
        return self._connections[thread]

    def send(
        self, request: Request, extra_headers: dict[str, str] | None = None
    ) -> tuple[int, str, list[str]]:
        """Return the status code, the body as JSON text, and the warnings."""
        body = None if request.body is None else _encoded(request.body)
        headers = {"Content-Type": CONTENT_TYPES.get(request.verb, "application/json")}
        headers |= extra_headers or {}
        connection = self._connection()
        try:
            connection.request(request.method, request.url, body, headers | self._headers)
            response = connection.getresponse()
            data = response.read()
        except (OSError, http.client.HTTPException) as error:
            connection.close()  # The cleanup then starts with a new connection.
            target = f"{request.method} {request.url} on {self.address}"
            raise SetupError(f"{target}: {error!r}") from error
        text = (
            json.dumps(protobuf.decode(data)) if data.startswith(protobuf.MAGIC) else data.decode()
        )
        warnings = _WARNING.findall(", ".join(response.headers.get_all("Warning") or ()))
        return response.status, text, [each.replace('\\"', '"') for each in warnings]

    def require(self, request: Request, *allowed: int) -> Object:
        code, text, _ = self.send(request)
        if code >= 300 and code not in allowed:
            raise SetupError(f"{request.method} {request.url} on {self.address}: {code} {text}")
        return dict(json.loads(text))

    def remove(self, path: str) -> None:
        """Delete an object without waiting for controllers."""
        query = {"gracePeriodSeconds": "0", "propagationPolicy": "Background"}
        if self.require(Request("delete", path, None, query), 404)["metadata"].get("finalizers"):
            # A write to `/status` can store a `generateName` that upstream then rejects.
            metadata = {"finalizers": None, "generateName": None}
            found = self.require(Request("merge-patch", path, {"metadata": metadata}), 404, 422)
            if found.get("code") == 422:
                print(f"left {path} on {self.address}, which rejects updates: {found['message']}")

    def version(self) -> str:
        return str(self.require(Request("get", "/version"))["gitVersion"])

    def service_network(self) -> ipaddress.IPv4Network:
        found = self.require(Request("get", "/apis/networking.k8s.io/v1/servicecidrs/kubernetes"))
        return ipaddress.IPv4Network(found["spec"]["cidrs"][0])


@dataclass
class Finding:
    """The shortest example of a group of differences."""

    difference: Difference
    seed: int
    count: int = 1

    @property
    def reproduction(self) -> list[str]:
        """Return the peer's object before the request, and the request."""
        request, stored = self.difference.request, self.difference.stored
        if stored is None:
            return [f"sent:   {request}"]
        hidden = {"uid", "creationTimestamp", "resourceVersion", "namespace", "managedFields"}
        metadata = {k: v for k, v in stored["metadata"].items() if k not in hidden}
        if request.verb == "update" and request.subresource != "scale":
            body = {"the stored object with": self.difference.change}
            request = dataclasses.replace(request, body=body)
        return [f"stored: {json.dumps(stored | {'metadata': metadata})}", f"sent:   {request}"]

    @cached_property
    def size(self) -> int:
        return len("".join(self.reproduction))


@dataclass
class Results:
    """Counts are numbers of requests."""

    requests: int = 0
    accepted: int = 0
    exempted: int = 0
    unexplained: Counter[str] = field(default_factory=Counter)
    explained: Counter[str] = field(default_factory=Counter)
    findings: dict[str, Finding] = field(default_factory=dict)

    def record(self, differences: list[Difference], seed: int) -> None:
        entries = [known.explanation(difference) for difference in differences]
        self.explained.update({entry["name"] for entry in entries if entry})
        self.exempted += any(entries)
        left = [each for each, entry in zip(differences, entries, strict=True) if entry is None]
        if not left:
            return
        self.unexplained[left[0].aspect] += 1
        finding = Finding(left[0], seed)
        earlier = self.findings.setdefault(left[0].group, finding)
        if earlier is not finding:
            shortest = min(earlier, finding, key=lambda each: each.size)
            shortest.count = earlier.count + 1
            self.findings[left[0].group] = shortest


class Runner:
    """All names contain a random token, so a run never addresses an object of another client."""

    def __init__(self, ours: Server, peer: Server, *, verbose: bool = False) -> None:
        self.servers, self._verbose = (ours, peer), verbose
        self._network = peer.service_network()
        self.token = secrets.token_hex(4)
        self.namespace = f"fuzz-{self.token}"
        self._custom = kinds.custom(f"{self.namespace}.ex.test")
        self._kinds = kinds.built_in() + [kind for kind, _ in self._custom]
        self.kind_names = {kind.name for kind in self._kinds}
        self.results = Results()
        self._results_lock, self._service_lock = threading.Lock(), threading.Lock()

    @contextlib.contextmanager
    def prepared(self) -> Iterator[None]:
        """Create the namespaces and CRDs on both servers, and remove them afterwards."""
        with contextlib.ExitStack() as cleanup:
            for server in self.servers:
                for name in (self.namespace, f"{self.namespace}-limits"):
                    server.require(Request("create", _NAMESPACES, {"metadata": {"name": name}}))
                    cleanup.callback(_remove_namespace, server, name)
                accounts = f"{_NAMESPACES}/{self.namespace}/serviceaccounts"
                account = {"metadata": {"name": "default"}, "automountServiceAccountToken": False}
                server.require(Request("create", accounts, account))
                cleanup.callback(server.remove, f"{accounts}/default")
                for kind, definition in self._custom:
                    server.require(Request("create", _DEFINITIONS, definition))
                    path = f"{_DEFINITIONS}/{definition['metadata']['name']}"
                    cleanup.callback(server.require, Request("delete", path))
                    _wait_until_served(server, kind.collection(self.namespace))
            yield

    def kind_of(self, seed: int) -> Kind:
        return Random(f"kind {seed}").choices(self._kinds, [k.weight for k in self._kinds])[0]

    def run(self, seed: int) -> None:
        """Run one scenario, until its end or until the servers' objects may differ."""
        kind = self.kind_of(seed)
        # Concurrent Services would compete for node ports.
        with self._service_lock if kind.name == "Service" else contextlib.nullcontext():
            self._run(seed, kind)

    def _run(self, seed: int, kind: Kind) -> None:
        namespace = self.namespace + ("-limits" if kind.name in kinds.AFFECTS_NAMESPACE else "")
        name = f"f{self.token}-{seed}"
        if kind.name == "IPAddress":
            name = str(ipaddress.IPv6Address("2001:db8::") + (int(self.token, 16) << 64) + seed)
        scenarios = [Scenario(seed, kind, name, namespace) for _ in self.servers]
        pairs = list(zip(self.servers, scenarios, strict=True))
        try:
            for requests in zip(*(each.requests() for each in scenarios), strict=False):
                before = scenarios[1].current
                if self._verbose:
                    print(requests[1])
                ours, peer = (self._send(*p, r) for p, r in zip(pairs, requests, strict=True))
                request = requests[1]
                differences = comparison.compare(kind.name, request, ours, peer, before)
                with self._results_lock:
                    self.results.requests += 1
                    self.results.accepted += peer.succeeded
                    self.results.record(differences, seed)
                if not request.is_dry_run and any(map(_diverges, differences)):
                    break
        except SetupError as error:
            # kube-apiserver closes the connection when a handler panics.
            is_closed = isinstance(error.__cause__, http.client.RemoteDisconnected)
            if not is_closed or f" on {self.servers[1].address}:" not in str(error):
                raise
            print(f"skipped the rest of scenario {seed}: {error}")
        finally:
            for server, scenario in pairs:
                if scenario.current is not None:
                    server.remove(scenario.path())

    def _send(self, server: Server, scenario: Scenario, request: Request) -> Response:
        code, text, warnings = server.send(request)
        before = scenario.current
        if code < 300 and not request.is_dry_run and request.verb != "get":
            scenario.current = _stored(server, scenario, request, json.loads(text))
        wrote = None
        if before is not None and scenario.current is not None:
            versions = [each["metadata"]["resourceVersion"] for each in (before, scenario.current)]
            wrote = versions[0] != versions[1]
        mask = partial(comparison.masked, self._network, scenario.generated_prefix(request))
        scaled = scenario.current if request.subresource == "scale" else None
        shown = tuple(mask(each) for each in warnings)
        return Response(
            code, json.loads(mask(text)), shown, wrote, json.loads(mask(json.dumps(scaled)))
        )


def _encoded(body: object) -> bytes:
    """Sort the keys, because upstream compares raw JSON fields byte by byte."""
    if isinstance(body, bytes):
        return body
    return json.dumps(body, sort_keys=True, separators=(",", ":")).encode()


def _diverges(difference: Difference) -> bool:
    entry = known.explanation(difference) or {}
    return difference.aspect in comparison.STATE_ASPECTS and not entry.get("continues")


def _stored(server: Server, scenario: Scenario, request: Request, body: Object) -> Object | None:
    """Return the stored object after a write, which the response does not always show."""
    metadata = body.get("metadata") or {}
    is_whole = request.subresource != "scale" and request.verb != "delete"
    is_same_version = request.verb == "create" or request.path == scenario.path()
    if is_whole and is_same_version and "deletionTimestamp" not in metadata:
        return body
    found = server.require(Request("get", scenario.path()), 404)
    return None if found["kind"] == "Status" else found


def _wait_until_served(server: Server, path: str) -> None:
    deadline = time.monotonic() + _TIMEOUT_S
    while server.send(Request("get", path))[0] != 200:
        if time.monotonic() > deadline:
            raise SetupError(f"{server.address} does not serve {path} after {_TIMEOUT_S} s")
        time.sleep(0.1)


def _remove_namespace(server: Server, name: str) -> None:
    """Finalize the empty namespace here, because no namespace controller runs."""
    path = f"{_NAMESPACES}/{name}"
    namespace = server.require(Request("delete", path))
    del namespace["metadata"]["resourceVersion"]
    server.require(Request("update", path, namespace | {"spec": {}}, subresource="finalize"), 404)
