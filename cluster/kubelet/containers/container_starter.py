"""Starts a container after preparing its devices, sandbox, volumes, image and environment."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterable, Sequence
from dataclasses import replace
from functools import partial

from cluster.client import Client
from cluster.engine.interface.containers import (
    Container,
    ContainerSpec,
    PodSandbox,
    RuntimeFailure,
    SandboxFailure,
)
from cluster.engine.interface.images import HOST_IMAGE
from cluster.kubelet.allocation import node_gpus
from cluster.kubelet.allocation.resizer import Resizer
from cluster.kubelet.containers import container_config, environment, log_links, security_modules
from cluster.kubelet.containers.environment import ConfigError
from cluster.kubelet.devices.claims import DevicesNotReady
from cluster.kubelet.images.manager import Request
from cluster.kubelet.node import Node
from cluster.kubelet.pods import pod_status
from cluster.kubelet.pods.cancellation import StopSignal
from cluster.kubelet.pods.pod_inputs import Objects, PodInputs
from cluster.kubelet.pods.pod_worker import Start
from cluster.kubelet.pods.user_ranges import UsersExhausted
from cluster.machinery import declared_features
from cluster.machinery.meta import Object
from cluster.netfilter.policy_gate import NotIsolated, PoliciesUnknown

Tell = Callable[[str, str, str, str], None]
"""Records a pod event: (type, reason, message, container)."""


class NotYet(Exception):
    """A container cannot start because a dependency is not ready. An event was already recorded."""


class ContainerStarter:
    """Starts a pod's containers.

    The `retry(container)` callback is called when a failed start is worth trying again.
    """

    def __init__(
        self,
        node: Node,
        inputs: PodInputs,
        resizer: Resizer,
        tell: Tell,
        retry: Callable[[str], None],
        stopping: StopSignal,
    ) -> None:
        self._node, self._inputs, self._resizer = node, inputs, resizer
        self._tell, self._retry, self._stopping = tell, retry, stopping
        self._warned = False

    async def start(self, pod: Object, container: Object, action: Start) -> Container:
        """Start a container.

        Raises NotYet, ConfigError, ImageNotReady, AddressesExhausted, SandboxFailure,
        RuntimeFailure or Stopped.
        """
        self._check_offline(pod)
        handler = await runtime_handler(self._node.client, pod)
        async with self._stopping.interrupts():
            await self._prepare_devices(pod)
        shared = await self._set_up_sandbox(pod, handler)
        async with self._stopping.interrupts():
            if not await self._inputs.set_up_volumes(pod):
                raise NotYet
            has_image = await self._find_image(pod, container, action.attempt)
            objects = await self._inputs.fetch(environment.references(container))
        spec = replace(self._spec(pod, container, action, objects, shared), needs_image=has_image)
        spec, warnings = security_modules.resolve(pod, container, spec, self._node.runtime.name)
        if action.attempt == 0:
            self._report_substitutes(pod, container)
        if warnings and shared.annotations.get(declared_features.STRICT_ANNOTATION) == "true":
            raise ConfigError("; ".join(warnings))
        for warning in warnings:
            self._tell("Warning", "SecurityContextIgnored", warning, spec.name)
        return await self._run(pod, await self._with_devices(pod, container, spec))

    def _report_substitutes(self, pod: Object, container: Object) -> None:
        for name, path in self._node.volumes.substitutes(pod, container).items():
            text = f'The node cannot provide the hostPath of volume "{name}", and uses {path}'
            self._tell("Normal", "HostPathSubstituted", text, container["name"])

    def _check_offline(self, pod: Object) -> None:
        if not declared_features.is_offline(pod):
            return
        is_supported = declared_features.OFFLINE_PODS in self._node.runtime.features
        if not is_supported or pod["spec"].get("hostNetwork"):
            raise ConfigError(
                f"{declared_features.OFFLINE_ANNOTATION} needs `--pod-network own`, "
                "`--runtime process` and a pod without hostNetwork"
            )

    async def _wait_for_policies(self, pod: Object, ips: Sequence[str]) -> None:
        if self._node.network_isolation is None:
            return
        containers = self._node.runtime.containers(pod["metadata"]["uid"])
        try:
            async with self._stopping.interrupts():
                warning = await self._node.network_isolation.wait(pod, ips, containers)
        except NotIsolated as error:
            text = f"Failed to apply the pod's NetworkPolicies: {error}; see `raykube status`"
            if not isinstance(error, PoliciesUnknown):
                raise SandboxFailure(text) from error
            # An API server's failover is short, so the pod retries without the usual back-off.
            self._tell("Warning", "FailedCreatePodSandBox", text, "")
            raise NotYet from error
        if warning:
            self._tell("Warning", "NetworkPoliciesUnknown", warning, "")

    async def _prepare_devices(self, pod: Object) -> None:
        try:
            await self._node.devices.prepare(pod)
        except DevicesNotReady as error:
            text = f"Failed to prepare dynamic resources: prepare dynamic resources: {error}"
            self._tell("Warning", "FailedPrepareDynamicResources", text, "")
            raise NotYet from error

    async def _with_devices(
        self, pod: Object, container: Object, spec: ContainerSpec
    ) -> ContainerSpec:
        left_out: Sequence[str] = ()
        try:
            spec = await self._node.devices.give(pod, container, spec)
            spec, gpu_warning = await node_gpus.add_to(self._node, pod, spec)
            if not self._node.runtime.reads_cdi:
                spec, left_out = self._node.devices.apply(spec, self._node.runtime.hooks)
        except DevicesNotReady as error:
            raise RuntimeFailure("CreateContainerError", str(error)) from error
        if gpu_warning:
            self._tell("Warning", "DevicesIncomplete", gpu_warning, spec.name)
        if left_out:
            text = f"these CDI fields are not supported and are ignored: {', '.join(left_out)}"
            self._tell("Warning", "DevicesIncomplete", text, spec.name)
        return spec

    async def _set_up_sandbox(self, pod: Object, handler: str) -> PodSandbox:
        node = self._node
        name = node.sandboxes.hostname(pod)
        ips = node.sandboxes.set_up(pod)
        shared = container_config.sandbox(pod, node.data_dir, name, handler, self._group(pod), ips)
        shared = replace(shared, first_user=self._first_user(pod, handler))
        # Where possible, the rules precede the link, on which packets could queue up for the pod.
        isolation = node.network_isolation
        isolates_first = isolation is not None and isolation.chooses_addresses
        if isolates_first:
            await self._wait_for_policies(pod, ips)
        with node.operations.runtime.timed("run_podsandbox"):
            assigned = await node.runtime.run_pod(shared)
        if assigned:
            ips = node.sandboxes.set_up(pod, assigned)
        node.sandboxes.sandbox_runs(pod["metadata"]["uid"])
        if not isolates_first:
            await self._wait_for_policies(pod, ips)
        pod["status"] |= pod_status.addresses("pod", ips) | pod_status.addresses("host", node.ips)
        return shared

    def _first_user(self, pod: Object, handler: str) -> int:
        """Return the first host UID of the pod's user namespace, or 0 if it has none."""
        if pod["spec"].get("hostUsers") is not False:
            return 0
        if not self._node.runtime.maps_users(handler):
            text = f'RuntimeClass handler "{handler}" does not support user namespaces'
            raise SandboxFailure(f"{text} (hostUsers: false) on this node")
        try:
            return self._node.sandboxes.first_user(pod["metadata"]["uid"])
        except UsersExhausted as error:
            raise SandboxFailure(str(error)) from error

    def _group(self, pod: Object) -> str:
        """Create the pod's cgroup if needed and return it, or "" if the host offers no cgroups."""
        if (groups := self._node.groups) is None:
            return ""
        operation = "update" if groups.path(pod["metadata"]["uid"]) else "create"
        try:
            with self._node.operations.cgroups.timed(operation):
                return groups.set_up(pod)
        except OSError as error:
            raise RuntimeFailure("CreateContainerError", f"control group: {error}") from error

    async def _find_image(self, pod: Object, container: Object, attempt: int) -> bool:
        """Make sure that the image is present, or return False if the host's files replace it.

        A finished pull triggers another start attempt.
        """
        name = container["name"]

        def secrets(names: Iterable[str]) -> Awaitable[Objects]:
            return self._inputs.fetch(("secrets", each) for each in names)

        def tell(type_: str, reason: str, message: str) -> None:
            self._tell(type_, reason, message, name)

        if self._node.images is None:
            return False
        request = Request.of(pod, container, attempt, secrets, partial(self._retry, name))
        return await self._node.images.ensure(request, tell) != HOST_IMAGE

    def _spec(
        self, pod: Object, container: Object, action: Start, objects: Objects, shared: PodSandbox
    ) -> ContainerSpec:
        node = self._node
        try:
            env = environment.build(
                pod,
                container,
                objects=objects,
                services=node.services(),
                allocatable=node.allocatable,
                read=partial(node.volumes.read, pod),
            )
        except ValueError as error:  # The downward API does not have this field or quantity.
            raise ConfigError(str(error)) from error
        return container_config.build(
            pod,
            container,
            attempt=action.attempt,
            container_id=node.seams.randomness.randbytes(32).hex(),
            env=env,
            mounts=self._inputs.mounts(pod, container, env, action.attempt),
            shared=shared,
            resources=node.resources_of(pod, container),
            target_id=self._target_id(container, shared.uid),
        )

    def _target_id(self, container: Object, uid: str) -> str:
        """Return the ID of an ephemeral container's target container, or "" if it has none."""
        name = container.get("targetContainerName")
        found = self._node.runtime.containers(uid) if name else []
        running = [c for c in found if c.name == name and c.running]
        if name and not running:
            raise RuntimeFailure("CreateContainerError", f"target container {name} is not running")
        return running[-1].container_id if running else ""

    async def _run(self, pod: Object, spec: ContainerSpec) -> Container:
        runtime, name = self._node.runtime, spec.name
        report_creation = partial(self._tell, "Normal", "Created", "Container created", name)
        self._resizer.first(pod)
        try:
            with self._node.operations.runtime.timed("start_container"):
                started = await runtime.run(spec)
        except RuntimeFailure as failure:
            if failure.reason == "RunContainerError":  # With other reasons, the creation failed.
                report_creation()
            raise
        report_creation()
        self._resizer.started(name)
        log_links.tidy(self._node.data_dir, pod)
        log_links.add(self._node.data_dir, pod, name, started.container_id, started.log_path)
        self._tell("Normal", "Started", "Container started", name)
        if runtime.warning and not self._warned:
            self._warned = True
            self._tell("Warning", "NoIsolation", runtime.warning, "")
        return started


# Resolves a pod's RuntimeClass to a runtime handler.


async def runtime_handler(client: Client, pod: Object) -> str:
    """Return the handler, or "" for the default. Raises SandboxFailure if the class is missing."""
    name = pod["spec"].get("runtimeClassName")
    if not name:
        return ""
    found = await client.find("runtimeclasses.node.k8s.io", name)
    if found is None:
        raise SandboxFailure(f'RuntimeClass "{name}" not found')
    return str(found["handler"])
