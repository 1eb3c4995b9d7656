"""`AsyncCluster`, which implements the handle's calls of the Kubernetes API."""

from __future__ import annotations

import builtins
import contextlib
import os
import secrets
import time
import warnings
from collections.abc import Callable, Container, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, Literal, TypeVar, cast, get_args

from actors.tasks import in_new_thread, wait_for
from cluster.client import Client, ClientError
from cluster.controllers import discovery
from cluster.handle import (
    causes,
    charts,
    diagnostics,
    manifests,
    owners,
    pod_logs,
    pod_specs,
    service_address,
    waits,
)
from cluster.handle.commands import Commands
from cluster.handle.kinds import Kinds, namespace_for
from cluster.handle.mounts import Mount
from cluster.handle.pod import AsyncPod
from cluster.handle.pod_tracking import PodTracker
from cluster.handle.session import Session
from cluster.handle.starting import starts_pod
from cluster.handle.waits import WAIT_S
from cluster.machinery import lifetimes, meta, readiness
from cluster.machinery.meta import Object
from cluster.machinery.patch import merge_patch
from cluster.machinery.resources import Resource
from cluster.machinery.status import ApiError

T = TypeVar("T")
Cascade = Literal["background", "foreground", "orphan"]
DESCRIBE_S, START_S = 30.0, 300.0


class AsyncCluster:
    """The asynchronous form of `Cluster`, from its attribute `aio`. It works in any event loop."""

    def __init__(self, session: Session, kubeconfig: str, commands: Commands | None) -> None:
        self._session, self._call = session, session.call
        self._kubeconfig, self._commands = kubeconfig, commands
        self._kinds = Kinds()
        self._tracker = PodTracker()

    # ---- objects

    async def apply(
        self,
        manifest: manifests.Manifest,
        namespace: str = "",
        *,
        owner: owners.Owner | None = None,
        lifetime_s: float | None = None,
        values: Mapping[str, Any] | None = None,
        release: str = "",
    ) -> builtins.list[Object]:
        """Apply YAML text, an object, a file, a directory, a kustomization, a chart, or a list.

        The objects are deleted when `owner`, the calling Ray "actor" or "job", exits, or after
        `lifetime_s`. `values` and `release` are for Helm charts. Waits until any applied
        CustomResourceDefinition is served.
        """
        sources = [*manifests.sources(manifest)]
        if (values or release) and not any(map(charts.is_chart, sources)):
            raise ValueError("`values` and `release` need a Helm chart, which has a Chart.yaml")
        annotations = await self._annotations(owner, lifetime_s)
        applied: list[Object] = []
        for source in sources:
            if charts.is_chart(source):
                applied += await self._install(
                    source, release, namespace, values or {}, annotations
                )
                continue
            objects = await self._session.offload(partial(manifests.read_objects, source))
            if not objects and isinstance(source, Path):
                warnings.warn(f"{source} has no objects to apply", stacklevel=1)
            for obj in objects:
                applied.append(await self._apply(obj, namespace, annotations))
        return applied

    async def _annotations(self, owner: owners.Owner | None, lifetime_s: float | None) -> Object:
        return await self._ask_ray(partial(owners.annotate, self._commands, owner, lifetime_s))

    async def _ask_ray(self, function: Callable[[], T]) -> T:
        """Keep a function off a task's main thread, where `ray.cancel` raises KeyboardInterrupt.

        An interrupted import or gRPC call could break the worker for its later tasks.
        """
        if not owners.is_in_ray():
            return function()
        return await self._call(lambda _: in_new_thread(function))

    async def _apply(self, obj: Object, namespace: str, annotations: Object) -> Object:
        resource, place = await self._locate(obj, namespace)
        if annotations:
            obj = merge_patch.apply(obj, {"metadata": {"annotations": annotations}})
        name = obj["metadata"].get("name")
        if not name:
            return await self._call(lambda client: client.create(resource, obj, place))
        applied = await self._call(
            lambda client: client.patch(resource, name, obj, place, kind="apply", force=True)
        )
        if obj["kind"] == "CustomResourceDefinition":
            await self.wait("crd", name, lambda crd: meta.condition_is(crd, "Established"))
            await self._await_served(name, WAIT_S)
        return applied

    async def _install(
        self,
        chart: object,
        release: str,
        namespace: str,
        values: Mapping[str, Any],
        annotations: Object,
    ) -> Sequence[Object]:
        namespace = namespace or "default"
        name, objects = await self._session.offload(
            lambda: charts.install(self._kubeconfig, chart, release, namespace, values)
        )
        patch = {"metadata": {"annotations": dict.fromkeys(lifetimes.ANNOTATIONS) | annotations}}

        async def annotate(obj: Object) -> Object:
            resource, place = await self._locate(obj, namespace)
            return await self._call(
                lambda client: client.patch(resource, meta.name(obj), patch, place)
            )

        for record in await self.list("secrets", namespace, f"owner=helm,name={name}"):
            await annotate(record)
        return [await annotate(obj) for obj in objects]

    async def replace(self, obj: Object) -> Object:
        """Create an object, or replace its content. Its status and other metadata are kept.

        Raises `ApiError` with `code` 409 if another client writes the object at the same time.
        """
        resource, place = await self._locate(obj)
        live = await self._call(lambda client: client.find(resource, meta.name(obj), place))
        if live is None:
            return await self._call(lambda client: client.create(resource, obj, place))
        metadata = merge_patch.apply(live["metadata"], obj["metadata"])
        metadata["finalizers"] = [*dict.fromkeys(meta.finalizers(live) + meta.finalizers(obj))]
        status = {"status": live["status"]} if "status" in live else {}
        return await self._call(
            lambda client: client.update(resource, obj | status | {"metadata": metadata})
        )

    async def token(self, service_account: str, namespace: str = "", lifetime_s: int = 3600) -> str:
        """Return a new token for a service account. Raises ApiError."""
        request = {
            "apiVersion": "authentication.k8s.io/v1",
            "kind": "TokenRequest",
            "spec": {"expirationSeconds": lifetime_s},
        }
        response = await self._call(
            lambda client: client.create(
                "serviceaccounts", request, namespace, subresource="token", name=service_account
            )
        )
        return str(response["status"]["token"])

    async def get(self, kind: str, name: str, namespace: str = "") -> Object:
        """Get an object. Raises `ApiError` with `code` 404 if it does not exist."""
        resource = await self._resource(kind)
        place = namespace_for(resource, namespace)
        return await self._call(lambda client: client.get(resource, name, place))

    async def list(
        self, kind: str, namespace: str = "", selector: str = ""
    ) -> builtins.list[Object]:
        """List objects, in all namespaces unless one is given."""
        return await self._list(await self._resource(kind), namespace, selector)

    async def everything(self, without: Container[str] = ()) -> Sequence[Object]:
        """List the objects of all kinds, except the resources in `without`, such as "events"."""
        served = (await self._call(discovery.served)).preferred
        listable = [r for r in served if "list" in r.verbs and r.plural not in without]
        return [obj for resource in listable for obj in await self._list(resource, "", "")]

    async def _list(
        self, resource: Resource, namespace: str, selector: str
    ) -> builtins.list[Object]:
        page = await self._call(
            lambda client: client.list(resource, namespace, label_selector=selector)
        )
        return cast(list[Object], page["items"])

    async def revision(self) -> int:
        """Return the latest `resourceVersion`."""
        page = await self._call(lambda client: client.list("namespaces", limit=1))
        return int(page["metadata"]["resourceVersion"])

    async def patch(self, kind: str, name: str, patch: Object, namespace: str = "") -> Object:
        """Apply a JSON merge patch."""
        resource = await self._resource(kind)
        place = namespace_for(resource, namespace)
        return await self._call(lambda client: client.patch(resource, name, patch, place))

    async def delete(
        self,
        kind: str,
        name: str,
        namespace: str = "",
        grace_period_s: int | None = None,
        *,
        cascade: Cascade = "background",
    ) -> None:
        """Request the deletion of an object and its dependents. `wait_gone` waits for it."""
        if cascade not in get_args(Cascade):
            raise ValueError(f"unknown cascade {cascade!r}: use {', '.join(get_args(Cascade))}")
        if not name:  # The request would delete the whole collection.
            raise ValueError(f"deleting a {kind} needs its name")
        resource = await self._resource(kind)
        place, policy = namespace_for(resource, namespace), cascade.capitalize()
        await self._call(
            lambda client: client.delete(
                resource, name, place, grace_period_s=grace_period_s, propagation=policy
            )
        )

    # ---- waits

    async def wait(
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

        def passes(obj: Object | None) -> bool:
            with contextlib.suppress(ApiError, ClientError, LookupError):
                return obj is not None and bool(check(obj))
            return False

        end_s = time.monotonic() + timeout_s
        await self._await_served(kind, timeout_s)
        failure = f"not as expected within {timeout_s:g} s"
        return await self._until(kind, name, namespace, passes, end_s - time.monotonic(), failure)

    async def wait_ready(
        self, kind: str, name: str, namespace: str = "", timeout_s: float = WAIT_S
    ) -> Object:
        """Wait until a pod or all replicas are ready, a Job is complete, or a claim is bound.

        Raises TimeoutError, or RuntimeError as soon as a Job or pod has failed permanently.
        """
        group_kind = (await self._resource(kind)).group_kind
        if group_kind not in readiness.TESTS:
            raise ValueError(f"readiness is not defined for {group_kind}: use wait() with a check")

        def is_ready(obj: Object | None) -> bool:
            if obj and (cause := readiness.failure(group_kind, obj)):
                raise RuntimeError(f"{kind} {name} has failed: {next(causes.problems(obj), cause)}")
            return obj is not None and readiness.TESTS[group_kind](obj)

        failure = f"is not ready after {timeout_s:g} s"
        return await self._until(kind, name, namespace, is_ready, timeout_s, failure)

    async def wait_gone(
        self, kind: str, name: str, namespace: str = "", timeout_s: float = WAIT_S
    ) -> None:
        """Wait until the object no longer exists. Raises TimeoutError."""
        failure = f"is still there after {timeout_s:g} s"
        await self._until(kind, name, namespace, lambda obj: obj is None, timeout_s, failure)

    async def _until(
        self,
        kind: str,
        name: str,
        namespace: str,
        check: Callable[[Object | None], bool],
        timeout_s: float,
        failure: str,
    ) -> Object:
        resource = await self._resource(kind)
        subject = resource, name, namespace_for(resource, namespace)
        failure = f"{kind} {name} {failure}"
        return await waits.until(self._session, *subject, check, timeout_s, failure)

    # ---- pods and Services

    def pod(self, name: str, namespace: str = "", *, container: str = "") -> AsyncPod:
        """Return a handle on a container of an existing pod."""
        return AsyncPod(self._session, name, namespace or "default", container)

    @starts_pod
    async def run(
        self,
        image: str,
        command: pod_specs.Command | None = None,
        *,
        env: Mapping[str, str] | None = None,
        cpu: float | str | None = None,
        memory: int | str | None = None,
        gpus: int = 0,
        network: bool = True,
        mounts: Mapping[str, Mount] | None = None,
        shm_size: int | str | None = None,
        namespace: str = "",
        labels: Mapping[str, str] | None = None,
        annotations: Mapping[str, str] | None = None,
        container: Mapping[str, Any] | None = None,
        spec: Mapping[str, Any] | None = None,
        owner: owners.Owner | None = "auto",
        borrow: bool = True,
        lifetime_s: float | None = None,
        timeout_s: float = START_S,
    ) -> AsyncPod:
        """Start a pod, and return it when it is ready or has exited.

        The pod is deleted by `terminate`, after its `with` block, when its `owner` in Ray exits, or
        after `lifetime_s`. `container` and `spec` hold further fields of the manifest. Raises
        RuntimeError if the pod cannot start, InfrastructureError if the cluster stops the pod, and
        TimeoutError after `timeout_s`, which an image pull restarts.

        With `borrow`, the pod uses the resources of the calling Ray task or actor.
        """
        pod = self.pod(f"run-{secrets.token_hex(6)}", namespace, container=pod_specs.CONTAINER)
        of_owner, caller = await self._ask_ray(
            partial(owners.annotate_pod, self._commands, owner, lifetime_s)
        )
        labels = {**(labels or {}), **self._tracker.labels}
        annotations = {**(annotations or {}), **of_owner}
        metadata = {"name": pod.name, "labels": labels, "annotations": annotations}
        main = pod_specs.container(image, command, env or {}, cpu=cpu, memory=memory, gpus=gpus)
        manifest = pod_specs.pod(metadata, pod_specs.override(main, container or {}), spec or {})
        pod_specs.add_mounts(manifest, mounts or {}, shm_size)
        pod_specs.set_network(manifest, network)
        if caller and borrow:
            from cluster.handle.children import Child  # It imports Ray.

            outlives = owner in (None, "job")
            pod._child = Child(self._session, caller, manifest, pod.namespace, outlives=outlives)
        await pod._start(manifest, self._tracker, timeout_s)
        return pod

    async def logs(
        self,
        pod: str,
        namespace: str = "",
        *,
        container: str = "",
        tail: int | None = None,
        previous: bool = False,
    ) -> str:
        """Return a container's log, or only its last `tail` lines. Raises ApiError."""
        target = await self.pod(pod, namespace, container=container)._target()
        return await self._call(
            lambda client: pod_logs.read(client, target, tail=tail, previous=previous)
        )

    async def describe(self, namespace: str = "default") -> str:
        """Describe a namespace's pods, events and recent logs, or the error in fetching them."""

        async def collect(client: Client) -> str:
            try:
                return await wait_for(diagnostics.describe(client, namespace), DESCRIBE_S)
            except (ApiError, ClientError, TimeoutError) as error:
                return f"failed to describe namespace {namespace}: {str(error) or 'timeout'}"

        if not self._session.connection.is_open:
            return "the handle on the cluster is closed"
        return await self._call(collect)

    async def service_address(
        self, name: str, port: int | str | None = None, namespace: str = ""
    ) -> tuple[str, int]:
        """Return the host and port at which this process reaches a Service.

        `name` may be a DNS name: "redis.shop". `port` is a name or number, and is needed only if
        the Service has several. Raises ApiError, and LookupError if there is no such address.
        """
        directory = self._commands.directory if self._commands else Path(self._kubeconfig).parent
        return await self._call(
            lambda client: service_address.resolve(client, directory, name, port, namespace)
        )

    # ---- images

    async def build(
        self,
        directory: str | os.PathLike[str],
        tag: str | Sequence[str],
        *,
        file: str | os.PathLike[str] | None = None,
        build_args: Mapping[str, str] | None = None,
        target: str = "",
        cache: bool = True,
        node: str = "",
        namespace: str = "",
        progress: Callable[[str], None] = lambda _line: None,
    ) -> str:
        """Build a Dockerfile on a node, as an image of the cluster. Returns the image's ID.

        `file` is `Dockerfile` in `directory` by default. `progress` gets each instruction and each
        line of output. Raises ImageError, or InfrastructureError if the cluster stops a step.
        """
        from cluster.handle import node_images  # It imports the image store.
        from cluster.handle.building import builder

        tags = [tag] if isinstance(tag, str) else list(tag)
        node_images.check_tags(tags)
        options = builder.Options(
            directory=Path(directory),
            file=Path(directory, "Dockerfile") if file is None else Path(file),
            tags=tags,
            build_args={name: str(value) for name, value in (build_args or {}).items()},
            target=target,
            uses_cache=cache,
            node=node,
            namespace=namespace,
            progress=progress,
        )
        return await builder.build(self._session, self.run, options)

    async def load_image(self, source: str | os.PathLike[str], tag: str = "") -> builtins.list[str]:
        """Load the images of an archive or a directory for all nodes, and return their names.

        `tag` names an image that has no name, or renames it. Raises ImageError or OSError.
        """
        from cluster.handle import node_images  # It imports the image store.

        images = await node_images.NodeImages.choose(self._session)
        return await images.load(os.fspath(source), tag)

    async def save_image(self, image: str, file: str | os.PathLike[str]) -> None:
        """Write an image to an OCI archive. Raises ImageError or OSError."""
        from cluster.handle import node_images  # It imports the image store.

        images = await node_images.NodeImages.choose(self._session)
        await images.save(image, Path(file))

    # ---- kinds

    async def _resource(self, kind: str, api_version: str = "", patience_s: float = 0) -> Resource:
        return self._kinds.cached(kind, api_version) or await self._call(
            lambda client: self._kinds.discover(client, kind, api_version, patience_s)
        )

    async def _await_served(self, kind: str, timeout_s: float) -> None:
        try:
            await self._resource(kind, patience_s=timeout_s)
        except LookupError as error:
            raise TimeoutError(f"{error} after {timeout_s:g} s") from None

    async def _locate(self, obj: Object, namespace: str = "") -> tuple[Resource, str]:
        resource = await self._resource(obj["kind"], obj["apiVersion"])
        return resource, namespace_for(resource, obj["metadata"].get("namespace") or namespace)
