"""The interface between the kubelet and container runtimes."""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple, Protocol, runtime_checkable

from cluster.engine.interface.images import ImageService

PLAIN_WARNING = (
    "this node cannot give containers their own file system (no root and no user namespaces, or no "
    "overlayfs): the pod can read all that the node's user can, keys and other pods included, and "
    "its volumes are under $RAYKUBE_MOUNTS instead of at their mountPath"
)
"""The `Runtime.warning` of a runtime whose containers have no mounts."""


class RuntimeFailure(Exception):
    """A container could not be created or started. `reason` becomes its waiting reason."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(message)
        self.reason = reason
        self.message = message


class SandboxFailure(Exception):
    """A pod's sandbox could not be created. The kubelet retries."""


@dataclass(frozen=True)
class Mount:
    """A host file or directory (`source`) that is mounted at `target` in the container."""

    source: str
    target: str
    read_only: bool = False
    propagation: str = "None"
    """The mount propagation: None, HostToContainer or Bidirectional."""
    is_device: bool = False
    """Whether the source is a block device that the container may access."""
    recursive: str = ""
    """The recursive read-only mode: Enabled, IfPossible or ""."""
    relabel: bool = False
    """Whether the runtime gives the files the container's SELinux label."""


@dataclass(frozen=True)
class PodSandbox:
    """A pod's sandbox. Container logs are at `log_folder`/NAME/ATTEMPT.log."""

    uid: str
    name: str = ""
    namespace: str = "default"
    hostname: str = ""
    log_folder: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    annotations: Mapping[str, str] = field(default_factory=dict)
    runtime_handler: str = ""
    """The handler of the pod's RuntimeClass, or "" for the default."""
    host_network: bool = False
    is_offline: bool = False
    """Whether the pod's network has only a loopback interface."""
    host_pid: bool = False
    host_ipc: bool = False
    share_processes: bool = False
    privileged: bool = False
    """Whether any container of the pod is privileged."""
    sysctls: Mapping[str, str] = field(default_factory=dict)
    first_user: int = 0
    """The host UID of the pod's root user, or 0 if the pod has no user namespace."""
    addresses: Sequence[str] = ()
    """The addresses that the kubelet chose. A runtime may assign others."""
    cgroup_parent: str = ""
    """The pod's cgroup as a path in the node's tree, or "" if there is none."""
    grace_s: float = 30.0
    """The pod's termination grace period, for a shutdown that happens without the kubelet."""
    se_linux: Mapping[str, str] = field(default_factory=dict)
    """The user, role, type and level of the pod's SELinux label, if given."""


@dataclass(frozen=True)
class Resources:
    """A container's resources. 0 means no request or no limit."""

    cpu_request_milli: int = 0
    cpu_limit_milli: int = 0
    memory_limit_bytes: int = 0
    oom_score_adj: int = 0
    swap_bytes: int = 0
    """Only with cgroup v2."""
    cpus: str = ""
    """The allowed CPUs, such as 0-3,8, or "" for all."""


@dataclass(frozen=True)
class Seccomp:
    """A seccomp profile. `kind` is RuntimeDefault, Unconfined or Localhost (with a `path`)."""

    kind: str = "Unconfined"
    path: str = ""

    def file(self, data_dir: str) -> str:
        """Return the host path of a Localhost profile."""
        return os.path.join(data_dir, "seccomp", self.path)


@dataclass(frozen=True)
class AppArmor:
    """An AppArmor profile. A Localhost profile is loaded on the host under `name`."""

    kind: str = "RuntimeDefault"
    name: str = ""


@dataclass(frozen=True)
class ContainerSpec:
    """The specification of a container to run. `attempt` is its restart count, starting at 0.

    If given, `command` replaces the image's entry point, and `args` replaces its arguments.
    """

    pod_uid: str
    name: str
    attempt: int
    container_id: str
    command: Sequence[str]
    env: Mapping[str, str]
    log_path: str
    args: Sequence[str] = ()
    image: str = ""
    """The image as the pod names it."""
    needs_image: bool = False
    """Whether the kubelet has found the image, so that the host's files must not replace it."""
    sandbox: PodSandbox | None = None
    """None for a standalone container."""
    hostname: str = ""
    working_dir: str = ""
    mounts: Sequence[Mount] = ()
    uid: int | None = None
    gid: int | None = None
    groups: Sequence[int] = ()
    strict_groups: bool = False
    """Whether to omit the supplementary groups that the image defines."""
    must_not_be_root: bool = False
    """Enforces runAsNonRoot, even if the user comes from the image."""
    read_only_root: bool = False
    no_new_privileges: bool = False
    privileged: bool = False
    unmasked_proc: bool = False
    """Whether /proc is unmasked (procMount: Unmasked)."""
    add_capabilities: Sequence[str] = ()
    drop_capabilities: Sequence[str] = ()
    seccomp: Seccomp = Seccomp()
    app_armor: AppArmor = AppArmor()
    se_linux: Mapping[str, str] = field(default_factory=dict)
    resources: Resources = Resources()
    stdin: bool = False
    stdin_once: bool = False
    """Whether stdin closes when the first attached client disconnects."""
    tty: bool = False
    target_id: str = ""
    """A running container of the same pod whose PID namespace this one shares."""
    cdi_devices: Sequence[str] = ()
    """CDI device names, such as `vendor.com/gpu=0`."""
    search_paths: Mapping[str, str] = field(default_factory=dict)
    """A directory that the process runtime appends to each of these environment variables."""
    hooks: Sequence[Mapping[str, Any]] = ()
    """The hooks of its devices, in CDI's format."""
    annotations: Mapping[str, str] = field(default_factory=dict)
    """Annotations from device plugins for the container runtime."""


class User(NamedTuple):
    """The user that a container's first process started as."""

    uid: int
    gid: int
    groups: tuple[int, ...]
    """The supplementary groups, including `gid`."""


@dataclass(frozen=True)
class Container:
    """One instance of a container, as the runtime reports it. Times are Unix times."""

    pod_uid: str
    name: str
    attempt: int
    container_id: str
    log_path: str
    running: bool
    started_at_s: float = 0.0
    finished_at_s: float = 0.0
    exit_code: int = 0
    signal: int = 0
    reason: str = ""
    message: str = ""
    image_id: str = ""
    """The status's imageID, or "" if the runtime has no images."""
    user: User | None = None
    """None if the runtime does not report it."""

    def as_lost(self, now_s: float) -> Container:
        """Mark a running container as exited after it has disappeared from the runtime."""
        if not self.running:
            return self
        return replace(
            self,
            running=False,
            finished_at_s=now_s,
            exit_code=137,
            reason="ContainerStatusUnknown",
            message="the container no longer exists in the container runtime",
        )


@dataclass(frozen=True)
class ExecResult:
    exit_code: int
    output: bytes = b""
    timed_out: bool = field(default=False)
    has_started: bool = True
    """False if the runtime failed to start the command. `output` then has the cause."""


@dataclass(frozen=True)
class Usage:
    """The usage of a container or cgroup.

    `cpu_ns` and the fault counts are cumulative. The working set excludes memory that can be
    reclaimed immediately.
    """

    cpu_ns: int = 0
    working_set_bytes: int = 0
    rss_bytes: int = 0
    page_faults: int = 0
    major_page_faults: int = 0
    processes: int = 0
    charged_bytes: int = 0
    """All memory that counts against the limit, including page cache, or 0 if unknown."""
    swapped_bytes: int = 0
    cached_bytes: int | None = None
    """The page cache. Only cgroups report it."""
    periods: int = 0
    throttled_periods: int = 0
    """The number of CPU quota periods, and of those in which it was throttled."""

    @property
    def memory_bytes(self) -> int:
        return max(self.charged_bytes, self.working_set_bytes)


class Runtime(Protocol):
    """The interface of a container runtime.

    A runtime runs the containers of one node, and rediscovers them after a kubelet restart.
    """

    @property
    def name(self) -> str: ...

    @property
    def version(self) -> str: ...

    @property
    def problem(self) -> str:
        """The reason why the runtime cannot start containers, or "" if it can.

        The reason is shown in the node's Ready condition.
        """
        ...

    @property
    def warning(self) -> str:
        """A warning about this runtime's limitations on this host, or "".

        The warning is recorded as an event on each pod.
        """
        ...

    @property
    def reads_cdi(self) -> bool:
        """Whether the runtime resolves CDI device names itself."""
        ...

    @property
    def hooks(self) -> Collection[str]:
        """The kinds of CDI hooks that the runtime can run."""
        ...

    @property
    def strict_groups(self) -> bool:
        """Whether the runtime can ignore the supplementary groups that an image defines."""
        ...

    @property
    def features(self) -> Sequence[str]:
        """The names from `machinery.declared_features` of the isolation that the runtime adds."""
        ...

    def maps_users(self, handler: str) -> bool:
        """Whether pods with this handler can have user namespaces."""
        ...

    def mounts_read_only_below(self, handler: str) -> bool:
        """Whether this handler supports recursive read-only mounts."""
        ...

    @property
    def handlers(self) -> Collection[str]:
        """The handlers that a RuntimeClass may name. "" is the default."""
        ...

    @property
    def images(self) -> ImageService | None:
        """The image service, or None if this runtime runs containers without images."""
        ...

    async def start(self, on_change: Callable[[str], None]) -> None:
        """Detect the runtime's features and adopt running containers.

        `on_change(pod_uid)` is called whenever a container exits.
        """
        ...

    async def stop(self) -> None:
        """Stop tracking the containers. They keep running."""
        ...

    def containers(self, pod_uid: str) -> list[Container]:
        """Return all known instances of a pod's containers, oldest first."""
        ...

    def annotate(self, container_id: str, message: str) -> None:
        """Attach a termination message to a container that has exited."""
        ...

    def pod_uids(self) -> list[str]: ...

    async def run_pod(self, sandbox: PodSandbox) -> Sequence[str]:
        """Create the pod's sandbox unless it exists. Raises SandboxFailure.

        Return the sandbox's IP addresses. The result is empty if the sandbox uses the addresses
        that the kubelet chose.
        """
        ...

    async def has_lost_sandbox(self, pod_uid: str, *, host_network: bool) -> bool:
        """Whether a pod that has run here needs a new sandbox. Raises OSError."""
        ...

    async def run(self, spec: ContainerSpec) -> Container:
        """Start a container, and return once its program is running. Raises RuntimeFailure.

        Callers must use the container ID in the result, which may differ from the ID in `spec`.
        """
        ...

    async def end(self, container_id: str, grace_s: float) -> None:
        """Send SIGTERM, then SIGKILL after `grace_s`, and return when the container has exited.

        The call may be cancelled or repeated. The shortest grace period applies.
        """
        ...

    async def exec(
        self, container_id: str, command: Sequence[str], *, timeout_s: float, output_bytes_max: int
    ) -> ExecResult:
        """Run a command in a container, with stdout and stderr combined.

        Raises OSError if the runtime is unreachable, which must not count as a failed probe.
        """
        ...

    async def remove(self, container_id: str) -> None:
        """Remove an exited container's record and files, but not its log."""
        ...

    async def stop_pod(self, pod_uid: str) -> None:
        """Stop a finished pod's sandbox and keep its container records. Idempotent."""
        ...

    async def remove_pod(self, pod_uid: str) -> None:
        """Remove what remains of a pod whose containers have all exited."""
        ...

    async def usage(self) -> Mapping[str, Usage]:
        """Return the usage of the running containers, by ID."""
        ...


@runtime_checkable
class NetworkedRuntime(Protocol):
    """A runtime whose pods may have network namespaces that the kubelet can enter."""

    def network(self, pod_uid: str) -> str:
        """Return the path of a pod's network namespace, or "" if it has none."""
        ...


@runtime_checkable
class HostProcesses(Protocol):
    """A runtime whose containers may be processes of the host."""

    async def host_pid(self, container_id: str) -> int:
        """Return the PID of the container's first process, or 0 if it runs on another kernel.

        Raises ProcessLookupError if the container has exited, and OSError if the runtime fails.
        """
        ...


@runtime_checkable
class Resizable(Protocol):
    """A runtime that can change the limits of a running container."""

    async def resize(self, container_id: str, wanted: Resources) -> None:
        """Change the resource limits of a running container.

        Raises OSError if the kernel refuses, for example because memory usage exceeds the new
        limit.
        """
        ...
