"""`Cluster`: what a test does with a running cluster, by plain calls that wait."""

from __future__ import annotations

import asyncio
import contextlib
import subprocess
import threading
import time
import uuid
from collections.abc import Callable, Container, Coroutine, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, Protocol, TypeVar, cast

from actors.injection import Evidence, Injection
from actors.injection.inject import HEAL
from actors.seams import system_seams
from cluster.client import Client, ClientConfig, ClientError, Unreachable
from cluster.controllers import discovery
from cluster.machinery import config_files, meta
from cluster.machinery.codec import yaml_codec
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError

T = TypeVar("T")
WAIT_S = 60.0
REACH_S = 120.0
LOOK_S = 0.05
MANIFESTS = (".json", ".yaml", ".yml")
"""What `kubectl apply` takes of a folder."""
FAULT_S = 600.0
"""A fault ends after it, should the test have died."""
MANAGER = "raykube-testing"


class Parts(Protocol):
    """How components are taken away and given back."""

    def take(self, component: str) -> None: ...

    def give_back(self, component: str) -> None: ...

    def inject(self, injection: Injection) -> list[Evidence]:
        """Send an injection to every API server, and return the evidence that they report."""
        ...


class Cluster:
    """Made by `dev_cluster` and `full_cluster`. Kinds are named as for kubectl: "deploy"."""

    def __init__(self, kubeconfig: Path, parts: Parts) -> None:
        self.kubeconfig = str(kubeconfig)
        self._parts = parts
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        config = ClientConfig.from_kubeconfig(self.kubeconfig)
        self._client = Client(config, system_seams(), MANAGER)
        self._known: list[Resource] = []
        self._fault_id = uuid.uuid4().hex

    def _do(self, call: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Waits for a server that is busy, or away for a while. Raises Unreachable."""
        return asyncio.run_coroutine_threadsafe(_patiently(call), self._loop).result()

    def close(self) -> None:
        self._do(self._client.close)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

    # ---- objects

    def apply(self, manifest: str | Path | Mapping[str, Any], namespace: str = "") -> list[Object]:
        """Server-side apply of YAML text, a file, a folder of files or an object.

        A definition is served after it.
        """
        return [self._apply(obj, namespace) for obj in _objects(manifest)]

    def _apply(self, obj: Object, namespace: str) -> Object:
        resource = self._resource(obj["kind"], obj["apiVersion"])
        place = self._place(resource, obj["metadata"].get("namespace") or namespace)
        name = meta.name(obj)
        answer = self._do(
            lambda: self._client.patch(resource, name, obj, place, kind="apply", force=True)
        )
        if obj["kind"] == "CustomResourceDefinition":
            self.wait("crd", name, lambda found: meta.condition_is(found, "Established"))
            self._await_served(f"{obj['spec']['names']['plural']}.{obj['spec']['group']}")
        return answer

    def get(self, kind: str, name: str, namespace: str = "") -> Object:
        """Raises `ApiError`, with `code` 404 if it is not there."""
        resource = self._resource(kind)
        place = self._place(resource, namespace)
        return self._do(lambda: self._client.get(resource, name, place))

    def list(self, kind: str, namespace: str = "", selector: str = "") -> list[Object]:
        """Of all namespaces unless one is given."""
        resource = self._resource(kind)
        page = self._do(lambda: self._client.list(resource, namespace, label_selector=selector))
        found: list[Object] = page["items"]
        return found

    def everything(self, without: Container[str] = ()) -> Sequence[Object]:
        """All objects of all kinds, but for resources of these names: "events"."""
        served = self._do(lambda: discovery.served(self._client)).preferred
        wanted = [r for r in served if "list" in r.verbs and r.plural not in without]
        return [obj for resource in wanted for obj in self._all(resource)]

    def _all(self, resource: Resource) -> Sequence[Object]:
        page = self._do(lambda: self._client.list(resource))
        return cast(Sequence[Object], page["items"])

    def revision(self) -> int:
        """The newest `resourceVersion`."""
        page = self._do(lambda: self._client.list("namespaces", limit=1))
        return int(page["metadata"]["resourceVersion"])

    def patch(self, kind: str, name: str, patch: Object, namespace: str = "") -> Object:
        """A merge patch."""
        resource = self._resource(kind)
        place = self._place(resource, namespace)
        return self._do(lambda: self._client.patch(resource, name, patch, place))

    def delete(
        self, kind: str, name: str, namespace: str = "", grace_period_s: int | None = None
    ) -> None:
        """Asks for it; `wait_gone` waits until it has happened."""
        resource = self._resource(kind)
        place = self._place(resource, namespace)
        self._do(lambda: self._client.delete(resource, name, place, grace_period_s=grace_period_s))

    # ---- events

    def wait(
        self,
        kind: str,
        name: str,
        check: Callable[[Object], Any] = bool,
        namespace: str = "",
        timeout_s: float = WAIT_S,
    ) -> Object:
        """The object, once it is there and `check` holds for it. Raises TimeoutError.

        A check may look for fields that are not there yet."""
        seen: object = None
        end_s = time.monotonic() + timeout_s
        while time.monotonic() < end_s:
            try:
                seen = found = self.get(kind, name, namespace)
                if check(found):
                    return found
            except (ApiError, ClientError, LookupError) as error:
                seen = seen or error
            time.sleep(LOOK_S)
        raise TimeoutError(f"{kind} {name} not as expected within {timeout_s:g} s: {seen}")

    def wait_gone(
        self, kind: str, name: str, namespace: str = "", timeout_s: float = WAIT_S
    ) -> None:
        """Raises TimeoutError."""
        end_s = time.monotonic() + timeout_s
        while time.monotonic() < end_s:
            try:
                self.get(kind, name, namespace)
            except (ApiError, ClientError) as error:
                if isinstance(error, ApiError) and error.code == 404:
                    return
            time.sleep(LOOK_S)
        raise TimeoutError(f"{kind} {name} is still there after {timeout_s:g} s")

    # ---- places, faults, kubectl

    @contextlib.contextmanager
    def namespace(self, prefix: str = "test") -> Iterator[str]:
        """A fresh one, deleted afterwards."""
        name = f"{prefix}-{uuid.uuid4().hex[:8]}"
        self.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
        yield name
        self.delete("namespaces", name)

    @contextlib.contextmanager
    def without(self, component: str) -> Iterator[None]:
        """Take one away, such as `api-server-0`; it is back and works when the block ends."""
        self._parts.take(component)
        try:
            yield
        finally:
            self._parts.give_back(component)
            self.wait("namespaces", "default")

    @contextlib.contextmanager
    def api_fault(self, effect: str, **settings: Any) -> Iterator[None]:
        """Chosen clients meet it until the block ends; one at a time.

        `kube.api_fault("Error", code=429, requests={"user_agent": "my-operator*"})`
        """
        self.begin_api_fault({"effect": effect, **settings})
        try:
            yield
        finally:
            self.end_faults()

    def begin_api_fault(self, settings: Mapping[str, Any]) -> None:
        """Settings: `cluster.apiserver.injection.rules.Rule`."""
        self._parts.inject(Injection("api", settings, FAULT_S, id=self._fault_id))

    def end_faults(self) -> Evidence:
        """End the API fault, and return its observed effects, such as `{"requests hit": 3}`."""
        total: Evidence = {}
        for evidence in self._parts.inject(Injection(HEAL, id=self._fault_id)):
            total |= {what: total.get(what, 0) + count for what, count in evidence.items()}
        self._fault_id = uuid.uuid4().hex
        return total

    def kubectl(self, *words: str, stdin: str = "") -> str:
        """What the real one prints. Raises CalledProcessError, whose `stderr` says why."""
        command = ["kubectl", "--kubeconfig", self.kubeconfig, *words]
        return subprocess.run(
            command, input=stdin, check=True, capture_output=True, text=True
        ).stdout

    # ---- kinds

    def _resource(self, kind: str, api_version: str = "") -> Resource:
        """Asks the server again about a kind that was not served before."""
        found = _find(self._known, kind, api_version)
        if found is None:
            self._known = self._do(lambda: discovery.served(self._client)).preferred
            found = _find(self._known, kind, api_version)
        if found is None:
            raise LookupError(f"the cluster serves no {kind} {api_version}".rstrip())
        return found

    def _await_served(self, kind: str) -> None:
        """A server takes some time to serve what it has accepted. Raises TimeoutError."""
        end_s = time.monotonic() + WAIT_S
        while time.monotonic() < end_s:
            with contextlib.suppress(LookupError):
                self._resource(kind)
                return
            time.sleep(LOOK_S)
        raise TimeoutError(f"{kind} is not served within {WAIT_S:g} s")

    def _place(self, resource: Resource, namespace: str) -> str:
        return (namespace or "default") if resource.namespaced else ""


async def _patiently(call: Callable[[], Coroutine[Any, Any, T]]) -> T:
    end_s = time.monotonic() + REACH_S
    while True:
        try:
            return await call()
        except Unreachable:
            if time.monotonic() > end_s:
                raise
        await asyncio.sleep(LOOK_S)


def _find(known: list[Resource], kind: str, api_version: str) -> Resource | None:
    name, _, group = kind.lower().partition(".")
    for each in known:
        names = (each.plural, each.singular, *each.short_names)
        fits = group in ("", each.group) and api_version in ("", each.api_version)
        if name in names and fits:
            return each
    return None


def _objects(manifest: str | Path | Mapping[str, Any]) -> list[Object]:
    if isinstance(manifest, Mapping):
        return [dict(manifest)]
    if isinstance(manifest, Path) and manifest.is_dir():
        files = sorted(file for file in manifest.iterdir() if file.suffix in MANIFESTS)
        return [obj for file in files for obj in _objects(file)]
    if isinstance(manifest, Path):
        return config_files.parse_all(manifest.read_bytes(), str(manifest))
    return yaml_codec.decode_all(manifest.encode())
