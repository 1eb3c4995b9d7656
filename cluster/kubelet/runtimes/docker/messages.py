"""Converts between the kubelet's types and the Engine API's JSON. This module performs no I/O."""

from __future__ import annotations

import base64
import json
from collections.abc import Mapping

from cluster.engine.interface.containers import (
    Container,
    ContainerSpec,
    Mount,
    PodSandbox,
    Resources,
    Usage,
)
from cluster.engine.interface.images import Credentials, Image
from cluster.kubelet.runtimes.cri.messages import (
    CONTAINER_NAME,
    CPU_PERIOD_US,
    POD_NAME,
    POD_NAMESPACE,
    POD_UID,
    owned,
    signal_of,
)
from cluster.machinery import meta
from cluster.machinery.meta import Object

ATTEMPT, LOG_PATH = "raykube.dev/attempt", "raykube.dev/log-path"
_PROPAGATION = {"None": "rprivate", "HostToContainer": "rslave", "Bidirectional": "rshared"}
SANDBOX = "POD"
"""The name of the container that holds a pod's namespaces."""


def name(sandbox: PodSandbox, container: str, attempt: int) -> str:
    """Return a container name that is unique on the host and readable in `docker ps`."""
    return f"k8s_{container}_{sandbox.name}_{sandbox.namespace}_{sandbox.uid}_{attempt}"


def _labels(sandbox: PodSandbox, node_folder: str, container: str) -> dict[str, str]:
    own = {POD_NAME: sandbox.name, POD_NAMESPACE: sandbox.namespace, CONTAINER_NAME: container}
    return dict(sandbox.labels) | own | owned(node_folder, sandbox.uid)


def sandbox_config(sandbox: PodSandbox, node_folder: str, image: str) -> Object:
    """Build the config of the pod's sandbox container, which uses the host network."""
    host = {
        "NetworkMode": "host",
        "IpcMode": "host" if sandbox.host_ipc else "shareable",
        "PidMode": "host" if sandbox.host_pid else "",
        "Sysctls": dict(sandbox.sysctls),
        "SecurityOpt": _label_options(sandbox.se_linux),
        "RestartPolicy": {"Name": "no"},
    }
    if sandbox.runtime_handler:
        host["Runtime"] = sandbox.runtime_handler
    return {
        "Image": image,
        "Labels": _labels(sandbox, node_folder, SANDBOX),
        "HostConfig": host,
    } | ({} if sandbox.host_network else {"Hostname": sandbox.hostname})


def container_config(
    spec: ContainerSpec, image: Image, node_folder: str, sandbox_id: str
) -> Object:
    sandbox = spec.sandbox or PodSandbox(spec.pod_uid)
    own = {ATTEMPT: str(spec.attempt), LOG_PATH: spec.log_path}
    config: Object = {
        "Image": spec.image,
        "Env": [f"{k}={v}" for k, v in ({"HOSTNAME": spec.hostname} | dict(spec.env)).items()],
        "WorkingDir": spec.working_dir,
        "Labels": _labels(sandbox, node_folder, spec.name) | own,
        "Tty": spec.tty,
        "OpenStdin": spec.stdin,
        "StdinOnce": spec.stdin_once,
        "User": _user(spec, image),
        "HostConfig": _host_config(spec, sandbox, sandbox_id, node_folder),
    }
    config |= {"Entrypoint": list(spec.command)} if spec.command else {}
    config |= {"Cmd": list(spec.args)} if spec.args else {}
    return config | ({} if sandbox.host_network else {"Hostname": spec.hostname})


def _user(spec: ContainerSpec, image: Image) -> str:
    """Return the User field. "" selects the image's user and group."""
    if spec.uid is None and spec.gid is None:
        return ""
    user = image.user if spec.uid is None else str(spec.uid)
    return user if spec.gid is None else f"{user}:{spec.gid}"


def _host_config(
    spec: ContainerSpec, sandbox: PodSandbox, sandbox_id: str, node_folder: str
) -> Object:
    pid = ""
    if spec.target_id:
        pid = f"container:{spec.target_id}"
    elif sandbox.host_pid:
        pid = "host"
    elif sandbox.share_processes:
        pid = f"container:{sandbox_id}"
    host: Object = {
        "NetworkMode": "host",
        "IpcMode": "host" if sandbox.host_ipc else f"container:{sandbox_id}",
        "PidMode": pid,
        "Mounts": [_mount(m) for m in spec.mounts if not m.is_device and not _is_relabelled(m)],
        "Binds": [_relabelled_bind(m) for m in spec.mounts if _is_relabelled(m)],
        "Devices": [_device(m) for m in spec.mounts if m.is_device],
        "DeviceRequests": _cdi_devices(spec),
        "GroupAdd": [str(group) for group in spec.groups],
        "ReadonlyRootfs": spec.read_only_root,
        "Privileged": spec.privileged,
        "CapAdd": list(spec.add_capabilities),
        "CapDrop": list(spec.drop_capabilities),
        "SecurityOpt": _security_options(spec, node_folder),
        "LogConfig": {"Type": "json-file", "Config": {"max-size": "10m", "max-file": "2"}},
        "RestartPolicy": {"Name": "no"},
        "OomScoreAdj": spec.resources.oom_score_adj,
    }
    if sandbox.runtime_handler:
        host["Runtime"] = sandbox.runtime_handler
    return host | limits(spec.resources)


def _mount(mount: Mount) -> Object:
    return {
        "Type": "bind",
        "Source": mount.source,
        "Target": mount.target,
        "ReadOnly": mount.read_only,
        "BindOptions": {
            "Propagation": _PROPAGATION[mount.propagation],
            "ReadOnlyForceRecursive": mount.recursive == "Enabled",
        },
    }


def _is_relabelled(mount: Mount) -> bool:
    """Only `Binds` can relabel, and its syntax has neither colons nor forced recursion."""
    return mount.relabel and mount.recursive != "Enabled" and ":" not in mount.source + mount.target


def _relabelled_bind(mount: Mount) -> str:
    access = "ro" if mount.read_only else "rw"
    return f"{mount.source}:{mount.target}:{access},Z,{_PROPAGATION[mount.propagation]}"


def _label_options(se_linux: Mapping[str, str]) -> list[str]:
    return [f"label={part}:{value}" for part, value in se_linux.items() if value]


def _device(mount: Mount) -> Object:
    return {
        "PathOnHost": mount.source,
        "PathInContainer": mount.target,
        "CgroupPermissions": "r" if mount.read_only else "mrw",
    }


def _cdi_devices(spec: ContainerSpec) -> list[Object]:
    return [{"Driver": "cdi", "DeviceIDs": list(spec.cdi_devices)}] if spec.cdi_devices else []


def _security_options(spec: ContainerSpec, node_folder: str) -> list[str]:
    """Build the security options. The daemon needs a Localhost profile's text, not its path."""
    found = ["no-new-privileges"] if spec.no_new_privileges else []
    found += _label_options(spec.se_linux)
    if spec.app_armor.kind != "RuntimeDefault":
        found.append(f"apparmor={spec.app_armor.name or 'unconfined'}")
    if spec.seccomp.kind == "Unconfined":
        found.append("seccomp=unconfined")
    elif spec.seccomp.kind == "Localhost":
        with open(spec.seccomp.file(node_folder), encoding="utf-8") as file:
            found.append(f"seccomp={file.read()}")
    return found


def limits(resources: Resources) -> Object:
    quota = resources.cpu_limit_milli * CPU_PERIOD_US // 1000
    return {
        "CpusetCpus": resources.cpus,
        "CpuShares": max(2, resources.cpu_request_milli * 1024 // 1000),
        "CpuPeriod": CPU_PERIOD_US if quota else 0,
        "CpuQuota": max(1000, quota) if quota else 0,
        "Memory": resources.memory_limit_bytes,
        "MemorySwap": resources.memory_limit_bytes
        and (resources.memory_limit_bytes + resources.swap_bytes),
    }


def container(found: Object) -> Container:
    """Convert Docker's container inspect response to a `Container`."""
    labels, state = found["Config"]["Labels"], found["State"]
    running = bool(state["Running"])
    code = int(state["ExitCode"])
    reason = "OOMKilled" if state.get("OOMKilled") else "Error" if code else "Completed"
    return Container(
        pod_uid=labels[POD_UID],
        name=labels[CONTAINER_NAME],
        attempt=int(labels[ATTEMPT]),
        container_id=found["Id"],
        log_path=labels[LOG_PATH],
        running=running,
        started_at_s=time_of(state["StartedAt"]),
        finished_at_s=0.0 if running else time_of(state["FinishedAt"]),
        exit_code=0 if running else code,
        signal=0 if running else signal_of(code),
        reason="" if running else reason,
        message="" if running else state.get("Error") or "",
        image_id=found["Image"],
    )


def time_of(text: str) -> float:
    """Convert a timestamp such as "2026-01-02T03:04:05.678901234Z" to Unix time."""
    whole, _, fraction = text.rstrip("Z").partition(".")
    return meta.parse_time(whole + "Z") + float(f"0.{fraction or 0}")


def usage(stats: Object) -> Usage:
    memory = stats.get("memory_stats") or {}
    detail = memory.get("stats") or {}
    used = int(memory.get("usage") or 0)
    cold = detail.get("total_inactive_file", detail.get("inactive_file", 0))
    return Usage(
        cpu_ns=int(stats["cpu_stats"]["cpu_usage"]["total_usage"]),
        working_set_bytes=max(0, used - int(cold)),
        charged_bytes=used,
        rss_bytes=int(detail.get("total_rss", detail.get("anon", 0))),
        page_faults=int(detail.get("total_pgfault", detail.get("pgfault", 0))),
        major_page_faults=int(detail.get("total_pgmajfault", detail.get("pgmajfault", 0))),
        processes=int((stats.get("pids_stats") or {}).get("current") or 0),
    )


def image(found: Object) -> Image:
    """Convert an image from Docker's inspect or list response to an `Image`."""
    user = str((found.get("Config") or {}).get("User") or "").partition(":")[0]
    return Image(
        id=found["Id"],
        tags=tuple(found.get("RepoTags") or ()),
        digests=tuple(found.get("RepoDigests") or ()),
        size_bytes=int(found.get("Size") or 0),
        uid=int(user) if user.isdigit() else None,
        username="" if user.isdigit() else user,
    )


def auth(credentials: Credentials) -> str:
    """Return the value of the X-Registry-Auth header."""
    values = {
        "username": credentials.username,
        "password": credentials.password,
        "identitytoken": credentials.identity_token,
        "registrytoken": credentials.registry_token,
    }
    return base64.urlsafe_b64encode(json.dumps(values).encode()).decode()
