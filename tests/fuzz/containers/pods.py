"""Generates pods and their images. Record upstream's results again after a change."""

from __future__ import annotations

import random
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import image_archives

from cluster.machinery.meta import Object

PROGRAM = "/bin/observe"
FINALIZER = "fuzz.test/status"
"""Keeps a deleted pod until its last status has been read."""
IMAGES: dict[str, Object] = {
    "plain": {"Cmd": [PROGRAM]},
    "named-user": {"Entrypoint": [PROGRAM], "Cmd": ["a b"], "User": "guest", "WorkingDir": "/home"},
    "numeric-user": {"Cmd": [PROGRAM], "User": "1234:99", "StopSignal": "SIGUSR1"},
    "volume": {
        "Entrypoint": [PROGRAM, "first"],
        "Env": ["PATH=/bin", "HOME=/data", "A=image", "TERM=vt100"],
        "Volumes": {"/data": {}},
    },
}
_CAPABILITIES = (
    {"drop": ["ALL"]},
    {"drop": ["ALL"], "add": ["NET_BIND_SERVICE", "CHOWN"]},
    {"add": ["SYS_ADMIN", "NET_ADMIN"]},
    {"add": ["ALL"], "drop": ["MKNOD"]},
    {"drop": ["CHOWN", "sys_chroot", "DAC_OVERRIDE"]},
    {"add": ["SYS_PTRACE", "NET_RAW"], "drop": ["NET_RAW"]},
)
_RESOURCES = (
    {"limits": {"memory": "96Mi"}},
    {"limits": {"memory": "64Mi", "cpu": "250m"}},
    {"requests": {"memory": "20Mi", "cpu": "30m"}, "limits": {"memory": "80Mi", "cpu": "1500m"}},
    {"requests": {"cpu": "10m"}},
)
_MISTAKES: tuple[Object, ...] = (
    {"command": ["/missing"]},
    {"command": ["missing"]},
    {"command": ["/etc"]},
    {"workingDir": "/etc/passwd"},
    {"image": "fuzz.test/missing:1"},
    {"image": "fuzz.test/Upper:1"},
    {"envFrom": [{"secretRef": {"name": "missing"}}]},
)


@dataclass(frozen=True)
class Case:
    seed: int
    pod: Object
    ending: str
    """How the container stops: `exit`, `message`, `memory` or `deletion`."""
    exec_streams: tuple[str, ...]
    """The options of the exec commands besides `stdout`."""

    @property
    def container(self) -> Object:
        return self.pod["spec"]["containers"][0]


def write_images(directory: Path) -> list[Path]:
    files = image_archives.busybox_files()
    files[PROGRAM.lstrip("/")] = Path(__file__).with_name("observe.sh").read_bytes()
    files["data/seed"] = b"from the image"
    layers = [image_archives.layer(files, applets=True)]
    return [
        image_archives.archive(directory / f"{name}.tar", [f"fuzz.test/{name}:1"], layers, **config)
        for name, config in IMAGES.items()
    ]


class _Dice(random.Random):
    def fields(self, chance: float, **choices: Any) -> Object:
        """Include each field with the given chance, with one of its possible values."""
        return {
            name: self.choice(values) for name, values in choices.items() if self.random() < chance
        }


def generate(seed: int) -> Case:
    dice = _Dice(seed)
    name = f"pod-{seed}"
    container = _container(dice)
    endings = ["exit", "message", "deletion"]
    if "limits" in container.get("resources", {}):
        endings.append("memory")
    ending = dice.choice(endings)
    variables = {"POD": name, "ENDING": ending, "CODE": dice.choice(["0", "3"])}
    variables |= dice.fields(0.2, A=["pod", ""], B=["$(POD) $$(POD) $(NONE)"], HOME=["/tmp"])
    container["env"] = [{"name": key, "value": value} for key, value in variables.items()]
    spec = _pod_settings(dice) | {"containers": [container]}
    _add_volumes(dice, name, spec)
    if dice.random() < 0.15:
        command = ["sh", "-c", f"exit {dice.choice([0, 0, 0, 0, 0, 2])}"]
        spec["initContainers"] = [_named("init", "plain") | {"command": command}]
    if dice.random() < 0.08:
        container |= dice.choice(_MISTAKES)
    metadata = {"name": name, "finalizers": [FINALIZER]}
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}
    streams = dice.choice([("stderr",), ("stdin", "stderr"), ("stdin", "tty")])
    return Case(seed, pod, ending, streams)


def _named(name: str, image: str) -> Object:
    return {"name": name, "image": f"fuzz.test/{image}:1", "imagePullPolicy": "Never"}


def _container(dice: _Dice) -> Object:
    container = _named("main", dice.choice([*IMAGES, "plain"]))
    container |= dice.fields(0.6, resources=_RESOURCES)
    container |= dice.fields(
        0.2,
        command=[[PROGRAM], ["observe", "$(POD)"]],
        args=[[PROGRAM, "", "$(CODE)"]],
        workingDir=["/tmp", "/not/there", "/work"],
        stdin=[True],
        tty=[True],
    )
    security = dice.fields(0.4, capabilities=_CAPABILITIES) | dice.fields(
        0.2,
        privileged=[True],
        runAsUser=[0, 1000, 4321],
        runAsGroup=[0, 2000, 77],
        readOnlyRootFilesystem=[True],
        seccompProfile=[{"type": "RuntimeDefault"}, {"type": "Unconfined"}],
    )
    security |= dice.fields(0.06, runAsNonRoot=[True])
    if "privileged" not in security:  # The API server rejects this combination.
        security |= dice.fields(0.3, allowPrivilegeEscalation=[False, True])
    return container | {"securityContext": security}


def _pod_settings(dice: _Dice) -> Object:
    spec = {"restartPolicy": "Never", "automountServiceAccountToken": False}
    sharing = ["hostNetwork", "hostPID", "hostIPC", "shareProcessNamespace"]
    shared = dice.choice(sharing) if dice.random() < 0.3 else ""
    security = dice.fields(
        0.2,
        runAsUser=[1000, 555],
        fsGroup=[3000],
        supplementalGroups=[[5, 4000]],
        supplementalGroupsPolicy=["Strict", "Merge"],
        seccompProfile=[{"type": "RuntimeDefault"}],
    )
    if shared:
        spec[shared] = True
    else:
        ports = {"name": "net.ipv4.ip_unprivileged_port_start", "value": "500"}
        segments = {"name": "kernel.shm_rmid_forced", "value": "1"}
        security |= dice.fields(0.15, sysctls=[[ports], [segments]])
    return spec | dice.fields(0.2, hostname=["other"]) | {"securityContext": security}


def _add_volumes(dice: _Dice, name: str, spec: Object) -> None:
    mode = dice.fields(0.5, defaultMode=[0o400, 0o755])
    own_name = {"path": "file", "fieldRef": {"fieldPath": "metadata.name"}}
    sources = [
        {"emptyDir": {}},
        {"emptyDir": {"medium": "Memory", "sizeLimit": "8Mi"}},
        {"configMap": {"name": "input", **mode}},
        {"secret": {"secretName": "input", **mode}},
        {"downwardAPI": {"items": [own_name], **mode}},
        {"projected": {"sources": [{"secret": {"name": "input"}}], **mode}},
        {"hostPath": {"path": f"/run/{name}/data", "type": "DirectoryOrCreate"}},
        {"hostPath": {"path": f"/run/{name}"}},
        {"hostPath": {"path": f"/run/{name}", "type": "FileOrCreate"}},
    ]
    source = dice.choice(sources)
    volumes = [{"name": "work", "emptyDir": {}}, {"name": "volume", **source}]
    read_only = dice.fields(0.3, readOnly=[True])
    mounts = [
        {"name": "work", "mountPath": "/work"},
        {"name": "volume", "mountPath": "/volume", **read_only},
    ]
    if "hostPath" not in source and dice.random() < 0.3:
        mounts.append({"name": "volume", "mountPath": "/sub", "subPath": "file"})
    # A pod may fail to create this mount point in a read-only volume, and then shows little.
    if "hostPath" not in source and dice.random() < (0.05 if read_only else 0.2):
        volumes.append({"name": "inner", "emptyDir": {}})
        mounts.append({"name": "inner", "mountPath": "/volume/inner"})
    if dice.random() < 0.1:
        volumes.append({"name": "shm", "emptyDir": {"medium": "Memory", "sizeLimit": "16Mi"}})
        mounts.append({"name": "shm", "mountPath": "/dev/shm"})
    spec["volumes"] = volumes
    spec["containers"][0]["volumeMounts"] = mounts
