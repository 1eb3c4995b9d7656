"""The `cri` runtime, which runs containers in containerd or CRI-O through CRI v1.

The containers outlive the kubelet, which finds them again by their labels.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import logging
import math
import os
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from actors.seams import Seams
from cluster.engine.cgroups import swap
from cluster.engine.cgroups.tree import Tree
from cluster.engine.interface.containers import (
    Container,
    ContainerSpec,
    ExecResult,
    PodSandbox,
    Resources,
    RuntimeFailure,
    SandboxFailure,
    Usage,
)
from cluster.engine.interface.interactive import Running, StreamOptions
from cluster.engine.interface.users import refuse_root
from cluster.kubelet.runtimes import reap
from cluster.kubelet.runtimes.cri import messages, streaming
from cluster.kubelet.runtimes.cri import protocol_pb2 as pb
from cluster.kubelet.runtimes.cri.client import SANDBOX_TIMEOUT_S, CriClient, CriError
from cluster.kubelet.runtimes.cri.images import CriImages
from cluster.kubelet.runtimes.cri.log_files import LogFiles
from cluster.kubelet.runtimes.managed import ManagedRuntime, unless_sandboxed
from cluster.kubelet.stats.operations import Relists

log = logging.getLogger(__name__)

_LIST_S, _LIST_BESIDE_EVENTS_S = 0.25, 5.0
_LOGS_S, _CONDITION_S = 10.0, 5.0
_RETRY_S = 1.0
_STOP_MARGIN_S = 120.0
_EXEC_MARGIN_S = 2.0
_NOT_FOUND_CODE, _NOT_RUN_CODE, _TIMED_OUT_CODE = 127, 126, -1


@dataclass(frozen=True)
class _ExistingSandbox:
    """An existing sandbox. Its `config` is sent with each container that is created in it."""

    sandbox_id: str
    config: Any
    addresses: Sequence[str]
    attempt: int


class CriRuntime(ManagedRuntime):
    """The `Runtime` implementation for CRI.

    If `on_host` is set, pods use the host network instead of CNI.
    """

    warning = ""
    images: CriImages

    def __init__(
        self,
        endpoint: str,
        data_dir: str,
        seams: Seams,
        *,
        on_host: bool = True,
        groups: Tree | None = None,
        log_size_bytes_max: int = 10 << 20,
        log_files_max: int = 5,
    ) -> None:
        super().__init__(data_dir, seams, groups)
        self.name, self.strict_groups = "cri", False
        self._handlers: dict[str, Any] = {}
        """The RuntimeHandlerFeatures of each handler."""
        self._on_host = on_host
        self._swap = swap.file_of_machine()
        self._client = CriClient(endpoint)
        self.images = CriImages(self._client)
        self._logs = LogFiles(log_size_bytes_max, log_files_max, self._reopen_log)
        self._shared: dict[str, _ExistingSandbox] = {}
        self._sandboxes: dict[str, set[str]] = defaultdict(set)
        self._look = asyncio.Event()
        self._list_s, self.relists = _LIST_S, Relists(seams.clock)
        self._misses_events = False
        """containerd 1 sends each event to only one listener, which may be another node."""

    # -- the runtime as a whole ------------------------------------------------------------------

    async def start(self, on_change: Callable[[str], None]) -> None:
        """Connect to the runtime. Raises CriError if it does not respond."""
        self._on_change = on_change
        version = await self._client.runtime("Version", pb.VersionRequest())
        self.name, self.version = version.runtime_name, version.runtime_version.lstrip("v")
        reap.record(self._owner, "cri", self._client.endpoint)
        self._misses_events = (self.name, self.version.partition(".")[0]) == ("containerd", "1")
        settings = await self._settings()
        self.images.pinned = str(settings.get("sandboxImage", ""))
        self.reads_cdi = messages.reads_cdi(settings)
        if not messages.takes_groups(settings):
            self._groups = None
        await self._learn_features()
        await self._adopt_all()
        self._tasks.keep("cri containers", self._follow)
        self._tasks.keep("cri events", self._follow_events)
        self._tasks.keep("cri logs", self._rotate)
        self._tasks.keep("cri condition", self._watch_condition)

    async def stop(self) -> None:
        await self._tasks.stop()
        await self._client.close()

    async def _settings(self) -> dict[str, Any]:
        """Return the runtime's own config, if it reports one."""
        answer = await self._client.runtime("Status", pb.StatusRequest(verbose=True))
        with contextlib.suppress(ValueError):
            return dict(json.loads(answer.info.get("config", "{}")))
        return {}

    async def _learn_features(self) -> None:
        answer = await self._client.runtime("Status", pb.StatusRequest())
        self.strict_groups = bool(answer.features.supplemental_groups_policy)
        self._handlers = {each.name: each.features for each in answer.runtime_handlers}

    @property
    def features(self) -> Sequence[str]:
        return ()

    def maps_users(self, handler: str) -> bool:
        return handler in self._handlers and bool(self._handlers[handler].user_namespaces)

    def mounts_read_only_below(self, handler: str) -> bool:
        features = self._handlers.get(handler)
        return features is not None and bool(features.recursive_read_only_mounts)

    @property
    def handlers(self) -> Collection[str]:
        return self._handlers

    async def _adopt_all(self) -> None:
        for sandbox in await self._list_sandboxes():
            self._sandboxes[sandbox.labels[messages.POD_UID]].add(sandbox.id)
        for each in await self._list_containers():
            if each.state == pb.CONTAINER_CREATED:  # The kubelet exited before starting it.
                await self._client.runtime(
                    "RemoveContainer", pb.RemoveContainerRequest(container_id=each.id)
                )
            else:
                await self._refresh(each.id, each.labels[messages.POD_UID])

    async def _list_sandboxes(self, pod_uid: str = "") -> list[Any]:
        labels = messages.owned(self._owner, pod_uid)
        request = pb.ListPodSandboxRequest(filter=pb.PodSandboxFilter(label_selector=labels))
        answer = await self._client.runtime("ListPodSandbox", request)
        return list(answer.items)

    async def _list_containers(self) -> list[Any]:
        labels = messages.owned(self._owner)
        request = pb.ListContainersRequest(filter=pb.ContainerFilter(label_selector=labels))
        answer = await self._client.runtime("ListContainers", request)
        return list(answer.containers)

    # -- what becomes of containers --------------------------------------------------------------

    async def _follow(self) -> None:
        """Relist all containers periodically, because not every runtime sends exit events."""
        while True:
            self._look.clear()
            try:
                with self.relists.timed():
                    await self._look_at_all()
            except CriError as error:
                log.info("failed to list the containers at %s: %s", self._client.endpoint, error)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(self._list_s):
                    await self._look.wait()

    async def _watch_condition(self) -> None:
        while True:
            try:
                await self._end_with_sandboxes()
                self.problem = await self._condition()
            except CriError as error:
                self.problem = f"container runtime is down: {error}"
            await self._seams.clock.sleep(_CONDITION_S)

    async def _end_with_sandboxes(self) -> None:
        """Kill the containers whose sandbox has died.

        They would not share namespaces with the containers of the pod's next sandbox.
        """
        running = {c.pod_uid for c in self._known.values() if c.running}
        if not running:
            return
        for sandbox in await self._list_sandboxes():
            pod_uid = sandbox.labels[messages.POD_UID]
            current = self._shared.get(pod_uid)
            is_current = current is None or current.sandbox_id == sandbox.id
            if sandbox.state != pb.SANDBOX_READY and is_current and pod_uid in running:
                request = pb.StopPodSandboxRequest(pod_sandbox_id=sandbox.id)
                await self._client.runtime("StopPodSandbox", request, SANDBOX_TIMEOUT_S)
                self._look.set()

    async def _condition(self) -> str:
        answer = await self._client.runtime("Status", pb.StatusRequest())
        needed = {"RuntimeReady"} if self._on_host else {"RuntimeReady", "NetworkReady"}
        wrong = [c for c in answer.status.conditions if c.type in needed and not c.status]
        return "; ".join(f"{c.type}: {c.message or c.reason}" for c in wrong)

    async def _look_at_all(self) -> None:
        running = {id_: c for id_, c in self._known.items() if c.running}
        if not running:
            return
        states = {each.id: each.state for each in await self._list_containers()}
        for container_id, container in running.items():
            if states.get(container_id) == pb.CONTAINER_RUNNING:
                continue
            if container_id in self._known:
                await self._refresh(container_id, container.pod_uid)

    async def _follow_events(self) -> None:
        while True:
            try:
                async for _ in self._client.events():
                    if not self._misses_events:
                        self._list_s = _LIST_BESIDE_EVENTS_S
                    self._look.set()
            except CriError as error:
                self._list_s = _LIST_S
                if not error.is_unreachable:
                    log.info("no events from the container runtime: %s", error.message)
                    return
            await self._seams.clock.sleep(_RETRY_S)

    async def _refresh(self, container_id: str, pod_uid: str) -> Container:
        """Fetch a container's state and report any change."""
        request = pb.ContainerStatusRequest(container_id=container_id)
        old = self._known.get(container_id)
        try:
            answer = await self._client.runtime("ContainerStatus", request)
            new = messages.container(answer.status, pod_uid)
        except CriError as error:
            if not error.is_unknown_id or old is None:
                raise
            new = self._lost(old)
        return self._learn(old, new)

    async def _rotate(self) -> None:
        while True:
            await self._seams.clock.sleep(_LOGS_S)
            await self.rotate_logs()

    async def rotate_logs(self) -> None:
        """Rotate the logs that are too large. This also runs every 10 s."""
        for container_id, container in list(self._known.items()):
            if container.running:
                await self._logs.rotate(container_id, container.log_path)

    async def _reopen_log(self, container_id: str) -> None:
        request = pb.ReopenContainerLogRequest(container_id=container_id)
        await self._client.runtime("ReopenContainerLog", request)

    def pod_uids(self) -> list[str]:
        return [uid for uid, ids in self._sandboxes.items() if ids]

    # -- pods ------------------------------------------------------------------------------------

    async def has_lost_sandbox(self, pod_uid: str, *, host_network: bool) -> bool:
        return all(each.state != pb.SANDBOX_READY for each in await self._list_sandboxes(pod_uid))

    async def run_pod(self, sandbox: PodSandbox) -> Sequence[str]:
        try:
            found = await self._list_sandboxes(sandbox.uid)
            shared = await self._ready_sandbox(sandbox, found)
            if shared is None:
                shared = await self._new_sandbox(sandbox, found)
        except CriError as error:
            raise SandboxFailure(f"Failed to create pod sandbox: {error.message}") from error
        self._shared[sandbox.uid] = shared
        return shared.addresses

    async def _ready_sandbox(
        self, sandbox: PodSandbox, found: Sequence[Any]
    ) -> _ExistingSandbox | None:
        """Return the pod's newest ready sandbox, or None.

        The sandbox may have been created by an earlier call whose response was lost.
        """
        known = self._shared.get(sandbox.uid)
        self._sandboxes[sandbox.uid] |= {each.id for each in found}
        ready = [each for each in found if each.state == pb.SANDBOX_READY]
        if not ready:
            return None
        newest = max(ready, key=lambda each: int(each.created_at))
        if known is not None and known.sandbox_id == newest.id:
            return known
        return await self._shared_of(sandbox, newest.id, newest.metadata.attempt)

    async def _new_sandbox(self, sandbox: PodSandbox, found: Sequence[Any]) -> _ExistingSandbox:
        """Stop the pod's old sandboxes and their containers, and create a new sandbox."""
        for each in found:
            await self._stop_sandbox(each.id)
        attempt = 1 + max((each.metadata.attempt for each in found), default=-1)
        os.makedirs(sandbox.log_folder, mode=0o755, exist_ok=True)
        config = self._config(sandbox, attempt)
        made = pb.RunPodSandboxRequest(config=config, runtime_handler=sandbox.runtime_handler)
        answer = await self._client.runtime("RunPodSandbox", made, SANDBOX_TIMEOUT_S)
        self._sandboxes[sandbox.uid].add(answer.pod_sandbox_id)
        return await self._shared_of(sandbox, answer.pod_sandbox_id, attempt)

    def _config(self, sandbox: PodSandbox, attempt: int) -> Any:
        config = messages.sandbox_config(sandbox, self._owner, attempt, on_host=self._on_host)
        if self._groups is not None and sandbox.cgroup_parent:
            config.linux.cgroup_parent = f"/{self._groups.name}/{sandbox.cgroup_parent}"
        return config

    async def _shared_of(
        self, sandbox: PodSandbox, sandbox_id: str, attempt: int
    ) -> _ExistingSandbox:
        addresses: list[str] = []
        if not (self._on_host or sandbox.host_network):
            request = pb.PodSandboxStatusRequest(pod_sandbox_id=sandbox_id)
            answer = await self._client.runtime("PodSandboxStatus", request)
            network = answer.status.network
            every = [network.ip, *(each.ip for each in network.additional_ips)]
            addresses = [ip for ip in every if ip]
        return _ExistingSandbox(sandbox_id, self._config(sandbox, attempt), addresses, attempt)

    async def stop_pod(self, pod_uid: str) -> None:
        for sandbox in await self._list_sandboxes(pod_uid):
            if sandbox.state == pb.SANDBOX_READY:
                await self._stop_sandbox(sandbox.id)
        self._shared.pop(pod_uid, None)

    async def _stop_sandbox(self, sandbox_id: str) -> None:
        request = pb.StopPodSandboxRequest(pod_sandbox_id=sandbox_id)
        await self._client.runtime("StopPodSandbox", request, SANDBOX_TIMEOUT_S)

    async def remove_pod(self, pod_uid: str) -> None:
        for sandbox in await self._list_sandboxes(pod_uid):
            await self._stop_sandbox(sandbox.id)
            remove = pb.RemovePodSandboxRequest(pod_sandbox_id=sandbox.id)
            await self._client.runtime("RemovePodSandbox", remove, SANDBOX_TIMEOUT_S)
        for container_id in [c.container_id for c in self.containers(pod_uid)]:
            del self._known[container_id]
        self._shared.pop(pod_uid, None)
        self._sandboxes.pop(pod_uid, None)

    # -- containers ------------------------------------------------------------------------------

    async def run(self, spec: ContainerSpec) -> Container:
        container_id = await self._create(spec)
        try:
            request = pb.StartContainerRequest(container_id=container_id)
            await self._client.runtime("StartContainer", request)
        except CriError as error:
            with contextlib.suppress(CriError):
                await self._refresh(container_id, spec.pod_uid)
            raise RuntimeFailure("RunContainerError", error.message) from error
        started = await self._refresh(container_id, spec.pod_uid)
        if self._list_s > _LIST_S:  # Its exit event may have arrived before it was tracked.
            self._look.set()
        return started

    async def _create(self, spec: ContainerSpec) -> str:
        shared = self._shared[spec.pod_uid]
        image = await self._image(spec.image)
        refuse_root(spec, image.user)
        os.makedirs(os.path.dirname(spec.log_path), mode=0o755, exist_ok=True)
        config = messages.container_config(spec, image, self._owner, on_host=self._on_host)
        messages.with_swap(config.linux.resources, self._swap, spec.resources.swap_bytes)
        self._settle_read_only(spec, config)
        request = pb.CreateContainerRequest(
            pod_sandbox_id=shared.sandbox_id, config=config, sandbox_config=shared.config
        )
        try:
            answer = await self._client.runtime("CreateContainer", request)
        except CriError as error:
            await self._drop_created(spec)
            raise RuntimeFailure("CreateContainerError", error.message) from error
        return str(answer.container_id)

    def _settle_read_only(self, spec: ContainerSpec, config: Any) -> None:
        """Enable recursive read-only mounts if the runtime handler supports them.

        Raises RuntimeFailure if a mount requires them and they are unsupported.
        """
        handler = spec.sandbox.runtime_handler if spec.sandbox is not None else ""
        can = self.mounts_read_only_below(handler)
        wanted = {mount.target: mount.recursive for mount in spec.mounts if mount.recursive}
        if not can and "Enabled" in wanted.values():
            text = "recursive read-only mounts are not supported by the runtime"
            raise RuntimeFailure("CreateContainerConfigError", text)
        for mount in config.mounts:
            mount.recursive_read_only = can and mount.container_path in wanted

    async def _drop_created(self, spec: ContainerSpec) -> None:
        """Remove a container that was created by a call whose response was lost.

        The container would otherwise block the reuse of its name.
        """
        with contextlib.suppress(CriError):
            for each in await self._list_containers():
                same = each.labels[messages.POD_UID] == spec.pod_uid
                same = same and each.metadata.name == spec.name
                if same and each.state == pb.CONTAINER_CREATED:
                    remove = pb.RemoveContainerRequest(container_id=each.id)
                    await self._client.runtime("RemoveContainer", remove)

    async def end(self, container_id: str, grace_s: float) -> None:
        request = pb.StopContainerRequest(container_id=container_id, timeout=math.ceil(grace_s))
        while True:
            container = self._known.get(container_id)
            if container is None or not container.running:
                return
            try:
                await self._client.runtime("StopContainer", request, grace_s + _STOP_MARGIN_S)
                await self._refresh(container_id, container.pod_uid)
            except CriError as error:
                if error.is_unknown_id:
                    await self._refresh(container_id, container.pod_uid)
                    return
                log.warning("failed to stop container %s: %s", container_id, error)
                await self._seams.clock.sleep(_RETRY_S)

    async def host_pid(self, container_id: str) -> int:
        request = pb.ContainerStatusRequest(container_id=container_id, verbose=True)
        response = await self._client.runtime("ContainerStatus", request)
        pid = json.loads(response.info.get("info", "{}")).get("pid", 0)
        return unless_sandboxed(pid, container_id)

    async def resize(self, container_id: str, wanted: Resources) -> None:
        request = pb.UpdateContainerResourcesRequest(
            container_id=container_id,
            linux=messages.with_swap(
                messages.linux_resources(wanted), self._swap, wanted.swap_bytes
            ),
        )
        await self._client.runtime("UpdateContainerResources", request)

    async def remove(self, container_id: str) -> None:
        request = pb.RemoveContainerRequest(container_id=container_id)
        await self._client.runtime("RemoveContainer", request)
        self._known.pop(container_id, None)

    # -- commands --------------------------------------------------------------------------------

    async def exec(
        self, container_id: str, command: Sequence[str], *, timeout_s: float, output_bytes_max: int
    ) -> ExecResult:
        request = pb.ExecSyncRequest(
            container_id=container_id, cmd=command, timeout=math.ceil(timeout_s)
        )
        try:
            answer = await self._client.runtime("ExecSync", request, timeout_s + _EXEC_MARGIN_S)
        except CriError as error:
            if error.is_timeout:
                return ExecResult(_TIMED_OUT_CODE, timed_out=True)
            if error.is_unreachable:
                raise  # The command has not failed, so a probe must not count it.
            missing = "not found" in error.message or "no such file" in error.message
            code = _NOT_FOUND_CODE if missing else _NOT_RUN_CODE
            return ExecResult(code, error.message.encode()[:output_bytes_max])
        if (answer.exit_code, answer.stderr) == (_TIMED_OUT_CODE, b"command timed out"):  # CRI-O
            return ExecResult(_TIMED_OUT_CODE, timed_out=True)
        output = answer.stdout + answer.stderr
        return ExecResult(answer.exit_code, output[:output_bytes_max])

    async def open(
        self, container_id: str, command: Sequence[str], wanted: StreamOptions
    ) -> Running:
        request = pb.ExecRequest(
            container_id=container_id, cmd=command, **_streams(wanted), tty=wanted.tty
        )
        return await self._streaming("Exec", request, wanted)

    async def attach(self, container_id: str, wanted: StreamOptions) -> Running:
        request = pb.AttachRequest(container_id=container_id, **_streams(wanted), tty=wanted.tty)
        return await self._streaming("Attach", request, wanted)

    async def _streaming(self, call: str, request: Any, wanted: StreamOptions) -> Running:
        try:
            answer = await self._client.runtime(call, request)
        except CriError as error:
            raise RuntimeFailure("ExecFailed", error.message) from error
        return await streaming.command(self._seams.network, answer.url, wanted)

    # -- usage -----------------------------------------------------------------------------------

    async def usage(self) -> Mapping[str, Usage]:
        labels = messages.owned(self._owner)
        request = pb.ListContainerStatsRequest(
            filter=pb.ContainerStatsFilter(label_selector=labels)
        )
        answer = await self._client.runtime("ListContainerStats", request)
        running = {id_ for id_, container in self._known.items() if container.running}
        return {
            each.attributes.id: messages.usage(each)
            for each in answer.stats
            if each.attributes.id in running
        }


def _streams(wanted: StreamOptions) -> dict[str, bool]:
    """Return the streams to request. With a terminal, the runtime rejects a separate stderr."""
    error = wanted.stderr and not wanted.tty
    return {"stdin": wanted.stdin, "stdout": wanted.stdout, "stderr": error}
