"""The process runtime, which runs containers as OCI bundles without a daemon.

`bundles` writes a container's bundle, and an executor runs it. The executor is runc, another OCI
runtime, or the built-in one. `isolation` describes the weaker isolation that is used when the
kubelet does not run as root.
"""

from __future__ import annotations

import asyncio
import contextlib
import errno
import fcntl
import logging
import os
import signal
import uuid
from collections import defaultdict
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any

from actors import syscalls
from actors.tasks import Tasks, wait_for
from actors.version import VERSION
from cluster.engine import records
from cluster.engine.bundles import (
    cgroup_placement,
    host_system,
    isolation,
    proot,
    root_copies,
    writer,
)
from cluster.engine.bundles.oci_config import Placement
from cluster.engine.cgroups import views
from cluster.engine.cgroups.limits import UNLIMITED_GROUP, container_limits
from cluster.engine.cgroups.tree import Tree
from cluster.engine.containers import (
    commands,
    executors,
    killing,
    memory_limits,
    process_usage,
    root_files,
)
from cluster.engine.containers.executors import BUILTIN, Executor
from cluster.engine.containers.launcher import TIMEOUT_S, Launcher
from cluster.engine.executors import bundle, hooks
from cluster.engine.images.editing.changes import ContainerFiles
from cluster.engine.images.local import LocalImages, UnpackedImage
from cluster.engine.interface.containers import (
    PLAIN_WARNING,
    Container,
    ContainerSpec,
    ExecResult,
    Mount,
    PodSandbox,
    Resources,
    RuntimeFailure,
    SandboxFailure,
    Usage,
)
from cluster.engine.interface.images import ImageService, PullFailed
from cluster.engine.interface.interactive import Running, StreamOptions, Supervised
from cluster.engine.sandboxes import pod_directories, pod_ipc
from cluster.engine.sandboxes.pod_networks import PodNetworks
from cluster.engine.shim import legacy
from cluster.engine.shim.shim import KILL_NOW
from cluster.engine.system import id_maps, landlock, owner_marks
from cluster.engine.system.host import kernel_version
from cluster.machinery import declared_features
from cluster.machinery.node_commands import Spec

log = logging.getLogger(__name__)

_KILL_TIMEOUT_S = 2.0
HOLDER = ".pod"
"""The pause container of a pod that shares its PID namespace. No real container has this name."""
_GPU_HANDLER = "nvidia"
"""Selects the default executor, because the kubelet itself adds a container's GPUs."""
_HOLDER_USER = 65535
_PROBE_NAME = ".probe"
_PROBE = "! test -w /probe/shm"
"""Fails if the executor ignores recursively read-only mounts, as runc did before 1.1."""


class ProcessRuntime:
    """The `Runtime` implementation that runs OCI bundles without a daemon.

    Its `isolation` level, "root" or "plain", is detected at startup.
    """

    name = "process"
    problem = ""
    reads_cdi = False

    def __init__(
        self,
        data_dir: str,
        *,
        log_size_bytes_max: int = 10 << 20,
        log_files_max: int = 5,
        groups: Tree | None = None,
        images: LocalImages | None = None,
        networks: PodNetworks | None = None,
        private: Sequence[str] = (),
        oci_runtime: str = BUILTIN.name,
        oci_handlers: Mapping[str, Sequence[str]] | None = None,
    ) -> None:
        """Create the runtime.

        `networks` is None if pods share the node's network. `private` lists the directories to hide
        from containers that run on the host's files. `oci_runtime` and `oci_handlers` are described
        in `KubeletSettings`.
        """
        self._prefers_proot = oci_runtime == proot.NAME
        self._requested = executors.AUTO if self._prefers_proot else oci_runtime
        self._installed = executors.installed(oci_handlers or {})
        self._default = BUILTIN
        self.executor = BUILTIN.name
        """The name and version of the default executor."""
        self._images = images
        self._networks = networks
        self._locks: dict[str, int] = {}
        self._groups = groups
        self._group_of: dict[str, str] = {}
        self.data_dir = os.path.abspath(data_dir)
        self.strict_groups = True
        self.isolation = "plain"
        self._own_users = False
        """Whether containers can get a user namespace on a node without root."""
        self._traces = False
        """Whether the built-in tracer gives containers their files, without namespaces."""
        self._proot: dict[str, Any] = {}
        """The result of `proot.set_up`, if containers run under proot."""
        self._why_no_images = ""
        self._copies_roots = False
        """Whether each container gets a copy of its image, because overlayfs is unavailable."""
        self._root_removals: dict[str, asyncio.Task[None]] = {}
        self._log_limits = (log_size_bytes_max, log_files_max)
        self._host = host_system.HostSystem([self.data_dir, *private])
        self._folders: dict[str, str] = {}
        self._known: dict[str, Container] = {}
        self._by_pod: dict[str, list[str]] = defaultdict(list)
        self._ended: dict[str, asyncio.Event] = {}
        self._watched: dict[str, int] = {}
        self._on_change: Callable[[str], None] = lambda _uid: None
        self._launcher = Launcher(os.path.join(self.data_dir, "pods"))
        self._tasks = Tasks()
        self._memory_limits = memory_limits.Enforcer(self._tasks, self.kill)
        self._holders: dict[str, str] = {}

    @property
    def images(self) -> ImageService | None:
        return self._images

    @property
    def version(self) -> str:
        return f"{VERSION}+{self.executor}"

    @property
    def handlers(self) -> Collection[str]:
        installed = self._installed if self.isolation == "root" else [BUILTIN.name]
        return {"", self.name, _GPU_HANDLER, *installed, *([] if self._is_apart else [proot.NAME])}

    @property
    def features(self) -> Sequence[str]:
        features = []
        if self._networks is not None and self._is_apart:
            features.append(declared_features.OFFLINE_PODS)
        if self._is_apart or self._traces or (self._proot and landlock.is_available()):
            features.append(declared_features.READ_ONLY)
        return features

    def mounts_read_only_below(self, handler: str) -> bool:
        return self._is_apart and self._installed.get(handler, BUILTIN).shares_host_kernel

    def maps_users(self, handler: str) -> bool:
        """Whether pods with this handler can have user namespaces.

        Only the built-in executor supports them, and it requires ID-mapped mounts as overlayfs
        layers.
        """
        is_possible = self.isolation == "root" and kernel_version() >= (5, 19)
        is_possible = is_possible and not self._copies_roots and id_maps.available().is_complete
        return is_possible and not self._installed.get(handler, BUILTIN).command

    @property
    def _is_apart(self) -> bool:
        """Whether containers get their own root file system on this node."""
        return self.isolation == "root" or self._own_users

    @property
    def warning(self) -> str:
        if self._traces:
            return isolation.TRACED_WARNING
        if self._proot:
            return isolation.proot_warning()
        return "" if self._is_apart else PLAIN_WARNING

    @property
    def hooks(self) -> Collection[str]:
        return hooks.KINDS if self._is_apart else ()

    async def start(self, on_change: Callable[[str], None]) -> None:
        self._on_change = on_change
        os.makedirs(os.path.join(self.data_dir, "pods"), mode=0o755, exist_ok=True)
        if os.geteuid() == 0 and await self._works("root"):
            self.isolation = "root"
        else:
            self._own_users = await self._works("user")
        probe = partial(self._probe, "root") if self.isolation == "root" else None
        # Only the built-in executor can emulate other users.
        is_builtin = self._requested == executors.AUTO and id_maps.available().is_single
        requested = BUILTIN.name if is_builtin else self._requested
        self._default = await executors.choose(requested, self._installed, probe)
        self.executor = await asyncio.to_thread(self._default.describe)
        if not self._is_apart:
            self._traces = not (self._prefers_proot or await asyncio.to_thread(proot.is_needed))
            if not self._traces:
                await self._set_up_proot()
        for folder in records.folders(self.data_dir):
            container = records.load(folder)
            if container is None:  # It must not keep running next to its replacement.
                await asyncio.to_thread(killing.kill_container, folder)
            else:
                if container.running:
                    self._migrate(folder)
                elif container.reason == records.UNKNOWN:
                    await asyncio.to_thread(killing.kill_container, folder)
                self._adopt(container, folder)
                if container.name == HOLDER and container.running:
                    self._holders[container.pod_uid] = container.container_id
        for uid in list(self._holders):
            self._end_holder_if_alone(uid)

    async def _set_up_proot(self) -> None:
        try:
            self._proot = await asyncio.to_thread(proot.set_up, self.data_dir)
        except OSError as error:
            self._why_no_images = f"the node cannot create namespaces and mounts, and {error}"

    def _migrate(self, folder: str) -> None:
        try:
            legacy.migrate(folder)
        except OSError as error:
            log.warning("exec will not work in container %s until it restarts: %s", folder, error)

    async def _works(self, kind: str) -> bool:
        for copies_roots in (False, True):
            self._copies_roots = copies_roots
            if not (problem := await self._probe(kind, BUILTIN)):
                return True
            root = "a copied root" if copies_roots else "overlayfs"
            log.info(
                "containers cannot have the isolation level %s with %s: %s", kind, root, problem
            )
        return False

    async def _probe(self, kind: str, executor: Executor) -> str:
        """Test an OCI runtime by running a container with it, and return an error message or ""."""
        name = f"probe-{uuid.uuid4().hex}"
        folder = os.path.join(self.data_dir, name)
        spec = ContainerSpec(name, _PROBE_NAME, 0, name, ["true"], {}, os.path.join(folder, "log"))
        if executor.command and executor.shares_host_kernel:
            mount = Mount("/dev", "/probe", read_only=True, recursive="Enabled")
            sandbox = PodSandbox(name, cgroup_parent=name)
            spec = replace(spec, command=["sh", "-c", _PROBE], mounts=[mount], sandbox=sandbox)
        try:
            await self._write_bundle(folder, spec, None, kind, executor)
            if error := await self._launch(folder):
                return error
            await self._gone(folder, TIMEOUT_S)
            ended = records.read_json(folder, "exit.json")
            return "" if ended and ended["exit_code"] == 0 else "a test container failed"
        except RuntimeFailure as failure:
            return failure.message
        finally:
            await asyncio.to_thread(killing.kill_container, folder)
            records.remove_tree(folder)
            if self._groups is not None:
                with contextlib.suppress(OSError):
                    self._groups.remove(name)

    async def stop(self) -> None:
        for container_id in list(self._watched):
            self._unwatch(container_id)
        for container_id in list(self._locks):
            self._release_image(container_id)
        await self._tasks.stop()
        await self._launcher.close()

    def containers(self, pod_uid: str) -> list[Container]:
        return [found for found in self._all(pod_uid) if found.name != HOLDER]

    def _all(self, pod_uid: str) -> list[Container]:
        """Return a pod's containers, including the pause container that holds its PID namespace."""
        return [self._known[container_id] for container_id in self._by_pod.get(pod_uid, ())]

    def annotate(self, container_id: str, message: str) -> None:
        self._known[container_id] = replace(self._known[container_id], message=message)

    def pod_uids(self) -> list[str]:
        return [uid for uid, ids in self._by_pod.items() if ids]

    async def has_lost_sandbox(self, pod_uid: str, *, host_network: bool) -> bool:
        return self._networks is not None and not host_network and not self.network(pod_uid)

    async def run_pod(self, sandbox: PodSandbox) -> Sequence[str]:
        """Create the pod's network and IPC namespaces, and a PID namespace if it shares one."""
        if sandbox.runtime_handler not in self.handlers:
            text = f'no runtime for "{sandbox.runtime_handler}" is configured'
            raise SandboxFailure(f"Failed to create pod sandbox: {text}")
        if sandbox.share_processes and not self._executor_for(sandbox).shares_host_kernel:
            text = f'the handler "{sandbox.runtime_handler}" does not support shareProcessNamespace'
            raise SandboxFailure(f"Failed to create pod sandbox: {text}; use `--runtime cri`")
        try:
            if self.isolation == "root":
                await pod_ipc.make(self.data_dir, sandbox, self._any_process(sandbox.uid))
            if self._networks is not None and not sandbox.host_network:
                sysctls = isolation.network_defaults() | dict(sandbox.sysctls)
                await self._networks.attach(
                    sandbox.uid, sandbox.addresses, sysctls, is_offline=sandbox.is_offline
                )
        except OSError as error:
            raise SandboxFailure(f"Failed to create pod sandbox: {error}") from error
        shares = sandbox.share_processes and self._is_apart and not sandbox.host_pid
        if shares and sandbox.uid not in self._holders:
            await self._hold(sandbox)
        return ()

    async def _hold(self, sandbox: PodSandbox) -> None:
        old = [each for each in self._all(sandbox.uid) if each.name == HOLDER]
        for each in old:
            if not each.running:
                await self.remove(each.container_id)
        attempt = 1 + max((each.attempt for each in old), default=-1)
        folder = records.folder_of(self.data_dir, sandbox.uid, HOLDER, attempt)
        spec = ContainerSpec(
            pod_uid=sandbox.uid,
            name=HOLDER,
            attempt=attempt,
            container_id=uuid.uuid4().hex,
            command=["/pause"],
            env={},
            log_path=os.path.join(folder, "log"),
            sandbox=sandbox,
            uid=_HOLDER_USER,
            gid=_HOLDER_USER,
            drop_capabilities=["ALL"],
            no_new_privileges=True,
        )
        if not id_maps.available().is_complete:  # A rootless cluster may have no other user.
            spec = replace(spec, uid=0, gid=0)
        try:
            await self.run(spec)
        except RuntimeFailure as error:
            raise SandboxFailure(f"the pod's process namespace: {error.message}") from error
        self._holders[sandbox.uid] = spec.container_id

    def _end_holder_if_alone(self, pod_uid: str) -> None:
        others = [each for each in self._all(pod_uid) if each.name != HOLDER and each.running]
        if not others and (holder := self._holders.pop(pod_uid, "")):
            self._send(holder, KILL_NOW)

    def network(self, pod_uid: str) -> str:
        return self._networks.path(pod_uid) if self._networks is not None else ""

    def _any_process(self, pod_uid: str) -> int | None:
        """Return the first process of any running container of the pod."""
        for container in self._all(pod_uid):
            with contextlib.suppress(OSError):
                if container.running:
                    return bundle.init_pid(self._folders[container.container_id])
        return None

    async def host_pid(self, container_id: str) -> int:
        if (folder := self._folders.get(container_id)) is None:
            raise ProcessLookupError("the container is not running")
        command = bundle.read(folder, "spec.json").get("executor") or ()
        return bundle.init_pid(folder) if Executor("", tuple(command)).shares_host_kernel else 0

    async def run(self, spec: ContainerSpec) -> Container:
        isolation.refuse_what_is_not_there(spec, own_network=bool(self.network(spec.pod_uid)))
        image = await self._prepare(spec)
        if image is None and spec.name != HOLDER and spec.sandbox and spec.sandbox.first_user:
            text = "hostUsers: false needs an image: the host's files belong to the host's users"
            raise RuntimeFailure("CreateContainerError", text)
        try:
            return await self._run(spec, image)
        finally:
            if image is not None:
                os.close(image.lock)

    async def _prepare(self, spec: ContainerSpec) -> UnpackedImage | None:
        """Unpack and lock a container's image. Raises RuntimeFailure.

        Returns None if the container will run on the host's file system instead of an image.
        """
        if self._images is None or not spec.image:
            return None
        try:
            found = await self._images.prepare(spec.image)
        except PullFailed as error:
            raise RuntimeFailure("CreateContainerError", str(error)) from None
        if found is None and spec.needs_image:
            text = f"image {spec.image} was removed while the container was being created"
            raise RuntimeFailure("CreateContainerError", text)
        if found is None and self._images.host_files == "never":
            text = f"image {spec.image} is not present, and `raykube up --host-files never`"
            raise RuntimeFailure(
                "CreateContainerError", f"{text} forbids using the host's file system"
            )
        return found

    async def _isolation_for(self, spec: ContainerSpec, image: UnpackedImage | None) -> str:
        """Choose a container's isolation level.

        Raises RuntimeFailure if this node cannot provide the container's image or user.
        """
        if self._is_apart:
            return "root" if self.isolation == "root" else "user"
        asks_for_proot = spec.sandbox is not None and spec.sandbox.runtime_handler == proot.NAME
        if self._traces and not asks_for_proot:
            return "traced"
        if (image is not None or asks_for_proot) and not self._proot:
            await self._set_up_proot()  # The user may have installed proot in the meantime.
        if self._proot:
            return "proot"
        if image is not None or asks_for_proot:
            text = f"failed to run image {spec.image}: {self._why_no_images}"
            raise RuntimeFailure("CreateContainerError", text)
        if (spec.uid is not None or spec.gid is not None) and os.geteuid() != 0:
            raise RuntimeFailure(
                "CreateContainerConfigError",
                f"container {spec.name} cannot use runAsUser or runAsGroup: {self._why_no_images}",
            )
        return self.isolation

    async def _run(self, spec: ContainerSpec, image: UnpackedImage | None) -> Container:
        folder = records.folder_of(self.data_dir, spec.pod_uid, spec.name, spec.attempt)
        executor = BUILTIN if spec.name == HOLDER else self._executor_for(spec.sandbox)
        kind = await self._isolation_for(spec, image)
        await self._write_bundle(folder, spec, image, kind, executor)
        return self._started(folder, await self._launch(folder))

    def _executor_for(self, sandbox: PodSandbox | None) -> Executor:
        if sandbox is not None and sandbox.runtime_handler in self._installed:
            return self._installed[sandbox.runtime_handler]
        maps_users = sandbox is not None and sandbox.first_user
        return BUILTIN if maps_users or self.isolation != "root" else self._default

    async def _write_bundle(
        self,
        folder: str,
        spec: ContainerSpec,
        image: UnpackedImage | None,
        kind: str,
        executor: Executor,
    ) -> None:
        """Create the container's cgroup and its bundle. Raises RuntimeFailure."""
        sandbox = spec.sandbox or PodSandbox(spec.pod_uid)
        record: dict[str, Any] = {
            "executor": executor.command,
            "shares_host_kernel": executor.shares_host_kernel,
            "copies_root": self._copies_roots or (image is not None and not image.is_mountable),
            "grace_s": sandbox.grace_s,
            "is_sandbox": sandbox.annotations.get(declared_features.STRICT_ANNOTATION) == "true",
            "is_pause": spec.name == HOLDER,
            "log_size_bytes_max": self._log_limits[0],
            "log_files_max": self._log_limits[1],
        }
        if kind == "proot":
            record["proot"] = self._proot
        if kind != "plain" and image is None and spec.name != HOLDER:
            record["system"] = await asyncio.to_thread(self._host_files, spec, kind)
        ids = id_maps.available()
        is_host_root = kind == "root" and ids.is_complete
        is_runc_like = bool(executor.command) and executor.shares_host_kernel
        placement = Placement(
            isolation=kind,
            rootfs="/" if kind == "plain" else os.path.join(folder, bundle.ROOTFS),
            namespaces=self._namespaces(spec, sandbox, kind),
            first_user=sandbox.first_user if image is not None else 0,
            shared_memory=pod_ipc.shared_memory(self.data_dir, sandbox) if kind == "root" else "",
            system_directories=record["system"]["folders"] if "system" in record else (),
            shares_host_kernel=executor.shares_host_kernel,
            has_single_id=kind == "user" or (kind == "root" and ids.is_single),
            is_host_root=is_host_root,
            has_device_cgroup=is_host_root and is_runc_like,
        )
        if placement.namespaces.get("pid"):
            await self._expose_root(self._pid_namespace_owner(spec))
        tree = self._groups if sandbox.cgroup_parent else None
        path = f"{sandbox.cgroup_parent}/{spec.container_id}"
        if tree is not None:
            record["cgroup"] = cgroup_placement.cgroup_record(tree, path)
        placement = cgroup_placement.with_cgroups(placement, folder, spec, tree, path)
        await asyncio.to_thread(writer.write, folder, spec, image, placement, record, self.data_dir)
        try:
            if tree is not None:
                tree.create(path, container_limits(spec.resources))
            elif spec.resources.memory_limit_bytes:
                memory_limits.write(folder, spec.resources.memory_limit_bytes)
        except OSError as error:
            raise RuntimeFailure("CreateContainerError", f"failed to set limits: {error}") from None

    def _host_files(self, spec: ContainerSpec, kind: str) -> dict[str, Any]:
        if spec.name == _PROBE_NAME:
            return host_system.for_probe()
        targets = [each.target for each in spec.mounts]
        if self._copies_roots:
            return self._host.without_overlays(targets)
        if kind == "user" or not id_maps.available().is_complete:
            return self._host.for_user_namespace(targets)
        return self._host.record()

    def _namespaces(self, spec: ContainerSpec, sandbox: PodSandbox, kind: str) -> dict[str, str]:
        """Return the namespaces for a container, each as a path to join or "" to create one.

        Raises RuntimeFailure.
        """
        found = {"network": path} if (path := self.network(spec.pod_uid)) else {}
        if kind in ("plain", "proot", "traced"):
            return found
        found |= {"mount": "", "uts": ""}
        if not sandbox.host_ipc:
            found["ipc"] = pod_ipc.namespace(self.data_dir, sandbox)
        if sandbox.host_pid:
            return found
        if not (target := self._pid_namespace_owner(spec)):
            return found | {"pid": ""}
        try:
            return found | {"pid": f"/proc/{bundle.init_pid(self._folders[target])}/ns/pid"}
        except (KeyError, OSError):
            text = "failed to join the PID namespace: its first process has exited"
            raise RuntimeFailure("CreateContainerError", text) from None

    def _pid_namespace_owner(self, spec: ContainerSpec) -> str:
        """Return the ID of the container whose PID namespace a container joins, or ""."""
        return spec.target_id or self._holders.get(spec.pod_uid, "")

    async def _expose_root(self, container_id: str) -> None:
        """Make a container's tracer expect changes from others. Raises RuntimeFailure.

        A container that joins the PID namespace can change this container's files through /proc.
        """
        try:
            await asyncio.to_thread(owner_marks.give_up, self._folders[container_id])
        except OSError as error:
            text = f"failed to share the files of container {container_id}: {error}"
            raise RuntimeFailure("CreateContainerError", text) from None

    async def resize(self, container_id: str, wanted: Resources) -> None:
        path, limit = self._group_of.get(container_id), wanted.memory_limit_bytes
        if self._groups is not None and path:
            usage = self._groups.usage(path) or Usage()
            self._check_new_limit(container_id, limit, usage.working_set_bytes)
            self._groups.limit(path, container_limits(wanted))
        elif folder := self._folders.get(container_id):
            used = await asyncio.to_thread(memory_limits.measure, folder, limit)
            self._check_new_limit(container_id, limit, used)
            memory_limits.write(folder, limit)
            views.write_memory(folder, limit, used)
            if container_id in self._watched:
                self._memory_limits.add(container_id, folder)

    def _check_new_limit(self, container_id: str, limit: int, used: int) -> None:
        if limit and used > limit:
            name = self._known[container_id].name
            text = f'container "{name}" memory limit ({limit}) below current usage ({used})'
            raise OSError(errno.EBUSY, f"attempting to set {text}")

    def _started(self, folder: str, error: str) -> Container:
        container = records.load(folder)
        if container is not None:
            self._adopt(container, folder)
        if error or container is None:
            raise RuntimeFailure("RunContainerError", error or "the container did not start")
        return container

    async def _launch(self, folder: str) -> str:
        """Start a container's program. Return the error, or "" on success."""
        error = await self._launcher.launch(folder)
        if error:
            await self._gone(folder)
            await asyncio.to_thread(killing.kill_container, folder)  # A start may have timed out.
        return error

    async def _gone(self, folder: str, timeout_s: float = _KILL_TIMEOUT_S) -> None:
        """Wait up to `timeout_s` for a container's shim process to exit after a failed start."""
        process = records.process_of(folder)
        for _ in range(int(timeout_s / 0.005)):
            if process is None or not process.is_alive():
                return
            await asyncio.sleep(0.005)

    def _adopt(self, container: Container, folder: str) -> None:
        container_id = container.container_id
        if container_id not in self._known:
            self._by_pod[container.pod_uid].append(container_id)
        self._known[container_id] = container
        self._folders[container_id] = folder
        record = records.read_json(folder, "spec.json") or {}
        self._keep_image(container_id, record.get("image_lock", ""))
        if path := records.group_of(record):
            self._group_of[container_id] = path
        self._ended[container_id] = asyncio.Event()
        if container.running:
            self._memory_limits.add(container_id, folder)
            self._watch(container_id, folder)
        else:
            self._remove_group(container_id)
            self._ended[container_id].set()

    def _keep_image(self, container_id: str, path: str) -> None:
        """Lock a container's image against removal (see `images.roots`).

        The lock is kept after the container exits, because it may restart.
        """
        if path and container_id not in self._locks:
            with contextlib.suppress(OSError):
                lock = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
                self._locks[container_id] = lock

    def _release_image(self, container_id: str) -> None:
        if (lock := self._locks.pop(container_id, None)) is not None:
            os.close(lock)

    def _watch(self, container_id: str, folder: str) -> None:
        """Watch for the shim's exit through a pidfd, without polling."""
        process = records.process_of(folder)
        assert process is not None
        try:
            descriptor = syscalls.pidfd_open(process.pid)
        except ProcessLookupError:
            self._on_end(container_id)
            return
        self._watched[container_id] = descriptor
        if not process.is_alive():  # Checked after opening, so the PID cannot have been reused.
            self._on_end(container_id)
            return
        asyncio.get_running_loop().add_reader(descriptor, self._on_end, container_id)

    def _unwatch(self, container_id: str) -> None:
        self._memory_limits.discard(container_id)
        descriptor = self._watched.pop(container_id, None)
        if descriptor is not None:
            asyncio.get_running_loop().remove_reader(descriptor)
            os.close(descriptor)

    def _on_end(self, container_id: str) -> None:
        self._unwatch(container_id)
        if records.read_json(self._folders[container_id], "exit.json") is None:
            self._tasks.run("container cleanup", self._kill_orphan(container_id), container_id)
        else:
            self._finish(container_id)

    async def _kill_orphan(self, container_id: str) -> None:
        """Kill a container whose shim has died, and then report the container as terminated."""
        try:
            await asyncio.to_thread(killing.kill_container, self._folders[container_id])
            if self._groups is not None and (path := self._group_of.get(container_id)):
                await asyncio.to_thread(self._groups.kill, path)
        finally:
            self._finish(container_id)

    def _finish(self, container_id: str) -> None:
        if container_id not in self._known:
            return
        container = records.load(self._folders[container_id])
        if container is not None:
            self._known[container_id] = container
        self._remove_group(container_id)
        # Finished pods would otherwise each keep a copy of their image. A sandbox is deleted soon,
        # and may be committed first.
        if self._copies_roots and not records.is_sandbox(self._folders[container_id]):
            removal = asyncio.to_thread(root_copies.remove, self._folders[container_id])
            self._root_removals[container_id] = self._tasks.run(
                "root removal", removal, container_id
            )
        self._ended[container_id].set()
        pod_uid = self._known[container_id].pod_uid
        if self._holders.get(pod_uid) == container_id:
            del self._holders[pod_uid]
        self._end_holder_if_alone(pod_uid)
        self._on_change(pod_uid)

    async def end(self, container_id: str, grace_s: float) -> None:
        if grace_s > 0:
            await self.signal(container_id)
            await self.wait(container_id, grace_s)
        await self.kill(container_id)

    async def signal(self, container_id: str) -> None:
        self._send(container_id, signal.SIGTERM)

    async def kill(self, container_id: str) -> None:
        self._send(container_id, KILL_NOW)
        if not await self.wait(container_id, _KILL_TIMEOUT_S):
            self._send(container_id, signal.SIGKILL)
            await self.wait(container_id, _KILL_TIMEOUT_S)

    def _send(self, container_id: str, number: int) -> None:
        """Signal a container's shim through its pidfd, which is safe against PID reuse."""
        descriptor = self._watched.get(container_id)
        if descriptor is not None:
            with contextlib.suppress(ProcessLookupError):
                syscalls.pidfd_send_signal(descriptor, number)

    async def wait(self, container_id: str, timeout_s: float) -> bool:
        ended = self._ended.get(container_id)
        if ended is None:
            return True
        try:
            await wait_for(ended.wait(), timeout_s)
        except TimeoutError:
            return False
        return True

    async def exec(
        self, container_id: str, command: Sequence[str], *, timeout_s: float, output_bytes_max: int
    ) -> ExecResult:
        folder = self._folders[container_id]
        return await commands.run(self._launcher, folder, command, timeout_s, output_bytes_max)

    async def open(
        self, container_id: str, command: Sequence[str], wanted: StreamOptions
    ) -> Running:
        return await commands.start(self._launcher, self._folder(container_id), command, wanted)

    async def supervise(
        self, container_id: str, spec: Spec, marker: str, size: tuple[int, int]
    ) -> Supervised:
        folder = self._folder(container_id)
        return await commands.supervise(self._launcher, folder, spec, marker, size)

    async def attach(self, container_id: str, wanted: StreamOptions) -> Running:
        return commands.attach(self._folder(container_id), wanted)

    def locate_files(self, container_id: str) -> tuple[str, ContainerFiles]:
        """Return the ID of a container's image, and its files. Raises EditFailed or OSError."""
        if container_id not in self._folders:
            raise FileNotFoundError("the container was removed")
        return root_files.locate(self._folders[container_id])

    def _folder(self, container_id: str) -> str:
        """Return the directory of a running container. Raises RuntimeFailure."""
        container = self._known.get(container_id)
        if container is None or not container.running:
            raise RuntimeFailure("NotRunning", "the container is not running")
        return self._folders[container_id]

    async def remove(self, container_id: str) -> None:
        container = self._known.pop(container_id)
        self._by_pod[container.pod_uid].remove(container_id)
        self._ended.pop(container_id)
        self._release_image(container_id)
        self._remove_group(container_id)
        if removal := self._root_removals.pop(container_id, None):
            await asyncio.wait([removal])
        await asyncio.to_thread(writer.remove, self._folders.pop(container_id))

    def _remove_group(self, container_id: str) -> None:
        """Remove a container's cgroup.

        If an exec process is still in the cgroup, it is left to be removed with the pod's cgroup.
        Its limits are lifted in the meantime, so that the pod's limits can still be lowered.
        """
        path = self._group_of.pop(container_id, "")
        if self._groups is None or not path:
            return
        try:
            self._groups.remove(path)
        except OSError:
            with contextlib.suppress(OSError):
                self._groups.limit(path, UNLIMITED_GROUP)

    async def stop_pod(self, pod_uid: str) -> None:
        await asyncio.to_thread(pod_ipc.remove, self.data_dir, pod_uid)
        if self._networks is not None:
            await self._networks.detach(pod_uid)

    async def remove_pod(self, pod_uid: str) -> None:
        for container_id in list(self._by_pod.get(pod_uid, ())):
            if self._known[container_id].running:  # The holder of the pod's namespaces.
                await self.kill(container_id)
            await self.remove(container_id)
        self._by_pod.pop(pod_uid, None)
        await asyncio.to_thread(
            pod_directories.remove, os.path.join(self.data_dir, "pods", pod_uid)
        )
        await self.stop_pod(pod_uid)

    async def usage(self) -> dict[str, Usage]:
        running = [id_ for id_, container in self._known.items() if container.running]
        found = process_usage.of_groups(self._groups, self._group_of, running)
        folders = {id_: self._folders[id_] for id_ in running if id_ not in found}
        return found | await asyncio.to_thread(process_usage.of_folders, folders)
