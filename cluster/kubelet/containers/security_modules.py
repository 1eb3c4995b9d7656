"""Resolves a container's AppArmor and SELinux settings, and reports those that have no effect."""

from __future__ import annotations

import contextlib
import os
from dataclasses import replace

from cluster.engine.interface.containers import AppArmor, ContainerSpec
from cluster.kubelet.containers.container_config import security_setting
from cluster.machinery.meta import Object

_DEFAULT_PROFILES = ("cri-containerd.apparmor.d", "docker-default")


def has_app_armor(sysfs: str = "/sys") -> bool:
    """Whether the kernel enforces AppArmor profiles."""
    return _read(f"{sysfs}/module/apparmor/parameters/enabled").startswith("Y")


def resolve(
    pod: Object, container: Object, spec: ContainerSpec, runtime: str, sysfs: str = "/sys"
) -> tuple[ContainerSpec, list[str]]:
    """Return the spec with the host's default AppArmor profile if requested, and any warnings."""
    warnings = []
    # As in Kubernetes, labels mean nothing on a host without SELinux.
    if not os.path.exists(f"{sysfs}/fs/selinux/enforce"):
        spec = replace(spec, mounts=tuple(replace(mount, relabel=False) for mount in spec.mounts))
    elif runtime == "process" and security_setting(pod, container, "seLinuxOptions"):
        warnings.append("seLinuxOptions is not applied: it needs --runtime cri or docker")
    profile = security_setting(pod, container, "appArmorProfile")
    if profile.get("type") != "RuntimeDefault" or spec.privileged:
        return spec, warnings
    ignored = "the AppArmor profile RuntimeDefault is not applied"
    if not has_app_armor(sysfs):
        warnings.append(f"{ignored}: AppArmor is not enabled on the host")
    elif runtime == "process":  # The other runtimes load their own profile.
        loaded = _read(f"{sysfs}/kernel/security/apparmor/profiles").splitlines()
        for name in _DEFAULT_PROFILES:
            if f"{name} (enforce)" in loaded:
                return replace(spec, app_armor=AppArmor("Localhost", name)), warnings
        names = " or ".join(_DEFAULT_PROFILES)
        warnings.append(f"{ignored}: the node found no profile {names}; use a Localhost profile")
    return spec, warnings


def _read(path: str) -> str:
    with contextlib.suppress(OSError), open(path, encoding="utf-8") as file:
        return file.read()
    return ""
