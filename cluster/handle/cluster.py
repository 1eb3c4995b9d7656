"""`Cluster`, a synchronous handle to a running cluster for programs and tests."""

from __future__ import annotations

import asyncio
import contextlib
import json
import subprocess
import tempfile
import threading
import time
import uuid
import weakref
from collections.abc import Callable, Container, Coroutine, Iterator, Mapping, Sequence
from dataclasses import astuple
from functools import partial
from pathlib import Path
from typing import Any, Protocol, TypeVar, cast

from actors.injection import Evidence, Injection
from actors.injection.inject import HEAL
from actors.seams import system_seams
from actors.tasks import wait_for
from cluster.client import Client, ClientConfig, ClientError, Unreachable
from cluster.controllers import discovery
from cluster.handle import diagnostics, service_address
from cluster.handle.commands import CommandFailed, Commands, obtain_kubectl
from cluster.lifecycle.clients import programs
from cluster.machinery import config_files, meta, readiness
from cluster.machinery.codec import yaml_codec
from cluster.machinery.meta import Object
from cluster.machinery.patch import merge_patch
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError

T = TypeVar("T")
WAIT_S = 60.0
REACH_S = 120.0
LOOK_S = 0.05
DESCRIBE_S = 30.0
MANIFESTS = (".json", ".yaml", ".yml")
"""The file extensions that `kubectl apply` reads from a directory."""
FAULT_S = 600.0
"""A fault expires after this time, in case the test process has died."""
MANAGER = "raykube-testing"


class Parts(Protocol):
    """Stops and restarts the components of a cluster."""

    def take(self, component: str) -> None: ...

    def give_back(self, component: str) -> None: ...

    def inject(self, injection: Injection) -> list[Evidence]:
        """Inject a fault into every API server, and return the effects that the servers report."""
        ...

    def down(self) -> None: ...


class Cluster:
    """A running cluster, from `raykube.up`, `raykube.connect` or `raykube.testing`.

    Methods accept the same kind names as kubectl, such as "deploy". `kubeconfig` is the path of the
    administrator's kubeconfig. A handle can be pickled and passed to Ray tasks, and the pickle
    contains the administrator's credentials.
    """

    def __init__(self, kubeconfig: Path, parts: Parts | None) -> None:
        self.kubeconfig = str(kubeconfig)
        self._parts = parts
        config = ClientConfig.from_kubeconfig(self.kubeconfig)
        self._client = Client(config, system_seams(), MANAGER)
        self._loop = asyncio.new_event_loop()
        self._thread = threading.Thread(target=_serve, args=(self._loop, self._client), daemon=True)
        self._thread.start()
        # A Ray worker unpickles a handle for each task, and never closes it.
        self._stop = weakref.finalize(self, self._loop.call_soon_threadsafe, self._loop.stop)
        self._stop.atexit = False
        self._known: list[Resource] = []
        self._namespaces: dict[str, bool] = {}
        """The namespaces from `namespace()` that still exist, and whether each is in use."""
        self._fault_id = uuid.uuid4().hex

    @classmethod
    def from_text(cls, kubeconfig: str, parts: Parts | None = None) -> Cluster:
        """Return a handle whose kubeconfig is a temporary file that lasts as long as the handle."""
        handle = cls.__new__(cls)
        handle._open_text(kubeconfig, parts)
        return handle

    def _open_text(self, kubeconfig: str, parts: Parts | None) -> None:
        descriptor, name = tempfile.mkstemp(prefix="raykube-kubeconfig-")
        weakref.finalize(self, Path(name).unlink, missing_ok=True)
        with open(descriptor, "w", encoding="utf-8") as file:
            file.write(kubeconfig)
        Cluster.__init__(self, Path(name), parts)

    def __getstate__(self) -> tuple[str, tuple[str, ...]]:
        """Return plain data, so that unpickling imports nothing but this class."""
        commands = astuple(self._parts) if isinstance(self._parts, Commands) else ()
        return Path(self.kubeconfig).read_text(encoding="utf-8"), commands

    def __setstate__(self, state: tuple[str, tuple[str, ...]]) -> None:
        kubeconfig, commands = state
        self._open_text(kubeconfig, Commands(*commands) if commands else None)

    def _do(self, call: Callable[[], Coroutine[Any, Any, T]]) -> T:
        """Run an API call, retrying for up to REACH_S while the server is down.

        Raises Unreachable.
        """
        if not self._stop.alive:
            raise RuntimeError("this handle is closed: get another from raykube.connect()")
        return asyncio.run_coroutine_threadsafe(_patiently(call), self._loop).result()

    def close(self) -> None:
        """Close this handle's connections. The cluster keeps running."""
        self._stop()
        self._thread.join()

    def down(self) -> None:
        """Remove the cluster with all its data, and close this handle. Raises CommandFailed."""
        self._own_parts().down()
        self.close()

    def _own_parts(self) -> Parts:
        if self._parts is None:
            raise RuntimeError("only the process that started a dev_cluster can disturb or end it")
        return self._parts

    # ---- objects

    def apply(self, manifest: str | Path | Mapping[str, Any], namespace: str = "") -> list[Object]:
        """Server-side apply YAML text, a file, a directory of files or an object.

        Waits until any applied CustomResourceDefinition is served.
        """
        return [self._apply(obj, namespace) for obj in read_objects(manifest)]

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

    def replace(self, obj: Object) -> Object:
        """Create an object, or replace its content. Its status and other metadata are kept.

        Raises `ApiError` with `code` 409 if another client writes the object at the same time.
        """
        resource = self._resource(obj["kind"], obj["apiVersion"])
        place = self._place(resource, meta.namespace(obj))
        try:
            live = self._do(lambda: self._client.get(resource, meta.name(obj), place))
        except ApiError as error:
            if error.code != 404:
                raise
            return self._do(lambda: self._client.create(resource, obj, place))
        metadata = merge_patch.apply(live["metadata"], obj["metadata"])
        metadata["finalizers"] = [*dict.fromkeys(meta.finalizers(live) + meta.finalizers(obj))]
        status = {"status": live["status"]} if "status" in live else {}
        return self._do(
            lambda: self._client.update(resource, obj | status | {"metadata": metadata})
        )

    def token(self, service_account: str, namespace: str = "", lifetime_s: int = 3600) -> str:
        """Return a new token for a service account. Raises ApiError."""
        request = {
            "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest",
            "spec": {"expirationSeconds": lifetime_s},
        }  # fmt: skip
        create = partial(self._client.create, subresource="token", name=service_account)
        response = self._do(lambda: create("serviceaccounts", request, namespace or "default"))
        return str(response["status"]["token"])

    def get(self, kind: str, name: str, namespace: str = "") -> Object:
        """Get an object. Raises `ApiError` with `code` 404 if it does not exist."""
        resource = self._resource(kind)
        place = self._place(resource, namespace)
        return self._do(lambda: self._client.get(resource, name, place))

    def list(self, kind: str, namespace: str = "", selector: str = "") -> list[Object]:
        """List objects, in all namespaces unless one is given."""
        resource = self._resource(kind)
        page = self._do(lambda: self._client.list(resource, namespace, label_selector=selector))
        found: list[Object] = page["items"]
        return found

    def everything(self, without: Container[str] = ()) -> Sequence[Object]:
        """List the objects of all kinds, except the resources in `without`, such as "events"."""
        served = self._do(lambda: discovery.served(self._client)).preferred
        wanted = [r for r in served if "list" in r.verbs and r.plural not in without]
        return [obj for resource in wanted for obj in self._all(resource)]

    def _all(self, resource: Resource) -> Sequence[Object]:
        page = self._do(lambda: self._client.list(resource))
        return cast(Sequence[Object], page["items"])

    def revision(self) -> int:
        """Return the latest `resourceVersion`."""
        page = self._do(lambda: self._client.list("namespaces", limit=1))
        return int(page["metadata"]["resourceVersion"])

    def patch(self, kind: str, name: str, patch: Object, namespace: str = "") -> Object:
        """Apply a JSON merge patch."""
        resource = self._resource(kind)
        place = self._place(resource, namespace)
        return self._do(lambda: self._client.patch(resource, name, patch, place))

    def delete(
        self, kind: str, name: str, namespace: str = "", grace_period_s: int | None = None
    ) -> None:
        """Request deletion. Use `wait_gone` to wait until the object is removed."""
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
        """Wait until the object exists and passes `check`, and return it. Raises TimeoutError.

        The check may access fields that do not exist yet.
        """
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

    def wait_ready(
        self, kind: str, name: str, namespace: str = "", timeout_s: float = WAIT_S
    ) -> Object:
        """Wait until a pod or all replicas are ready, a Job is complete, or a claim is bound.

        Raises TimeoutError, or RuntimeError as soon as a Job or pod has failed permanently.
        """
        group_kind = self._resource(kind).group_kind
        if group_kind not in readiness.TESTS:
            raise ValueError(f"readiness is not defined for {group_kind}: use wait() with a check")

        def is_ready(obj: Object) -> bool:
            if cause := readiness.failure(group_kind, obj):
                raise RuntimeError(f"{kind} {name} has failed: {cause}")
            return readiness.TESTS[group_kind](obj)

        return self.wait(kind, name, is_ready, namespace, timeout_s)

    def wait_gone(
        self, kind: str, name: str, namespace: str = "", timeout_s: float = WAIT_S
    ) -> None:
        """Wait until the object no longer exists. Raises TimeoutError."""
        end_s = time.monotonic() + timeout_s
        while time.monotonic() < end_s:
            try:
                self.get(kind, name, namespace)
            except (ApiError, ClientError) as error:
                if isinstance(error, ApiError) and error.code == 404:
                    return
            time.sleep(LOOK_S)
        raise TimeoutError(f"{kind} {name} is still there after {timeout_s:g} s")

    # ---- pods and Services

    def logs(
        self,
        pod: str,
        namespace: str = "",
        *,
        container: str = "",
        tail: int | None = None,
        previous: bool = False,
    ) -> str:
        """Return a container's log, or only its last `tail` lines. Raises ApiError."""
        place = namespace or "default"
        return self._do(
            lambda: diagnostics.read_log(
                self._client, pod, place, container, tail=tail, previous=previous
            )
        )

    def describe(self, namespace: str = "default") -> str:
        """Describe a namespace's pods, latest events and recent logs, or the error in fetching
        them.
        """

        async def collect() -> str:
            try:
                return await wait_for(diagnostics.describe(self._client, namespace), DESCRIBE_S)
            except (ApiError, ClientError, TimeoutError) as error:
                return f"failed to describe namespace {namespace}: {str(error) or 'timeout'}"

        return self._do(collect) if self._stop.alive else "the handle on the cluster is closed"

    def service_address(
        self, name: str, port: int | str | None = None, namespace: str = ""
    ) -> tuple[str, int]:
        """Return the host and port at which this process reaches a Service.

        `name` may be a DNS name: "redis.shop". `port` is a name or number, and is needed only if
        the Service has several. Raises ApiError, and LookupError if there is no such address.
        """
        directory = (
            self._parts.directory
            if isinstance(self._parts, Commands)
            else Path(self.kubeconfig).parent
        )
        return self._do(
            lambda: service_address.resolve(self._client, directory, name, port, namespace)
        )

    # ---- namespaces, faults, kubectl

    def experiment(self, experiment: str | Path, *options: str) -> dict[str, Any]:
        """Run an experiment as `raykube chaos run` does, and return its result.

        `result["verdict"]` is "Passed", "Failed" or "Undecided". Raises CommandFailed if the
        experiment could not run.
        """
        if not isinstance(self._parts, Commands):
            raise RuntimeError("experiments need a full cluster, and this is a dev_cluster")
        try:
            output = self._parts.run("chaos", "run", str(experiment), "--output=json", *options)
        except CommandFailed as error:
            if not (output := error.output):
                raise
        return cast(dict[str, Any], json.loads(output))

    @contextlib.contextmanager
    def namespace(self, prefix: str = "test") -> Iterator[str]:
        """Create a namespace for the `with` block, and delete it afterwards.

        If the block raises an exception, the namespace is kept for inspection.
        """
        name = f"{prefix}-{uuid.uuid4().hex[:8]}"
        self.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}})
        self._namespaces[name] = True
        try:
            yield name
        finally:
            self._namespaces[name] = False
        del self._namespaces[name]
        self.delete("namespaces", name)

    def namespaces_to_report(self) -> Sequence[str]:
        """Return the namespaces to include in a failure report, or `default` if there are none.

        These are the namespaces in use, and any that were kept after an exception and not yet
        reported.
        """
        names = [*self._namespaces]
        self._namespaces = {name: True for name, in_use in self._namespaces.items() if in_use}
        return names or ["default"]

    @contextlib.contextmanager
    def without(self, component: str) -> Iterator[None]:
        """Keep a component, such as `api-server-0`, stopped during the `with` block.

        On exit, restart the component and wait until it is ready.
        """
        self._own_parts().take(component)
        try:
            yield
        finally:
            self._own_parts().give_back(component)
            self.wait("namespaces", "default")

    @contextlib.contextmanager
    def api_fault(self, effect: str, **settings: Any) -> Iterator[None]:
        """Inject an API fault for selected clients during the block, one fault at a time.

        `kube.api_fault("Error", code=429, requests={"user_agent": "my-operator*"})`
        """
        self.begin_api_fault({"effect": effect, **settings})
        try:
            yield
        finally:
            self.end_faults()

    def begin_api_fault(self, settings: Mapping[str, Any]) -> None:
        """Start an API fault. For the settings, see `cluster.apiserver.injection.rules.Rule`."""
        self._own_parts().inject(Injection("api", settings, FAULT_S, id=self._fault_id))

    def end_faults(self) -> Evidence:
        """End the API fault, and return its observed effects, such as `{"requests hit": 3}`."""
        total: Evidence = {}
        for evidence in self._own_parts().inject(Injection(HEAL, id=self._fault_id)):
            total |= {what: total.get(what, 0) + count for what, count in evidence.items()}
        self._fault_id = uuid.uuid4().hex
        return total

    def kubectl(self, *words: str, stdin: str = "") -> str:
        """Run the program of `raykube kubectl`, and return its output.

        Raises CalledProcessError with kubectl's `stderr`, or CommandFailed if its download fails.
        """
        program = obtain_kubectl()
        command = [str(program), "--kubeconfig", self.kubeconfig, *words]
        environment = programs.environment(program)
        return subprocess.run(
            command, input=stdin, env=environment, check=True, capture_output=True, text=True
        ).stdout

    # ---- kinds

    def _resource(self, kind: str, api_version: str = "") -> Resource:
        """Look up a kind's resource, repeating discovery if the kind is not known yet."""
        found = _find(self._known, kind, api_version)
        if found is None:
            self._known = [*self._do(lambda: discovery.served(self._client)).resources]
            found = _find(self._known, kind, api_version)
        if found is None:
            raise LookupError(f"the cluster serves no {kind} {api_version}".rstrip())
        return found

    def _await_served(self, kind: str) -> None:
        """Wait until the API server serves a newly defined kind. Raises TimeoutError."""
        end_s = time.monotonic() + WAIT_S
        while time.monotonic() < end_s:
            with contextlib.suppress(LookupError):
                self._resource(kind)
                return
            time.sleep(LOOK_S)
        raise TimeoutError(f"{kind} is not served within {WAIT_S:g} s")

    def _place(self, resource: Resource, namespace: str) -> str:
        return (namespace or "default") if resource.namespaced else ""


def _serve(loop: asyncio.AbstractEventLoop, client: Client) -> None:
    loop.run_forever()
    loop.run_until_complete(client.close())
    loop.close()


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


def read_objects(manifest: str | Path | Mapping[str, Any]) -> list[Object]:
    if isinstance(manifest, Mapping):
        return [dict(manifest)]
    if isinstance(manifest, Path) and manifest.is_dir():
        files = sorted(file for file in manifest.iterdir() if file.suffix in MANIFESTS)
        return [obj for file in files for obj in read_objects(file)]
    if isinstance(manifest, Path):
        return config_files.parse_all(manifest.read_bytes(), str(manifest))
    objects: list[Object] = yaml_codec.decode_all(manifest.encode())
    if not all(isinstance(obj, Mapping) for obj in objects):
        raise ValueError(f"expected YAML objects, found {manifest[:80]!r}: pass a file as a Path")
    return objects
