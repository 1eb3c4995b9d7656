"""Decides how a container gets the GPUs that Ray has reserved for it. Performs no I/O."""

from __future__ import annotations

import os
from collections.abc import Collection, Sequence
from dataclasses import dataclass, replace

from cluster.engine.interface.containers import ContainerSpec, Mount
from cluster.kubelet.allocation.ray_resources import NVIDIA_GPU
from cluster.kubelet.devices.nvidia_driver import UNIFIED_MEMORY, Driver, Gpu

VISIBLE = "CUDA_VISIBLE_DEVICES"
_ALL = f"{NVIDIA_GPU}=all"
_LIBRARIES, _PROGRAMS = "/usr/local/nvidia/lib64", "/usr/local/nvidia/bin"
"""The directories in which CUDA images expect the host's driver."""
_CDI_REMEDY = "write a CDI spec with `nvidia-ctk cdi generate`"
_NOT_ASSIGNED = (
    "the container gets no GPU, because Ray's GPU {} is not in the NVIDIA_VISIBLE_DEVICES of its "
    "host: start Ray with those GPUs' UUIDs in CUDA_VISIBLE_DEVICES"
)


@dataclass(frozen=True)
class GpuHost:
    driver: Driver
    cdi_names: Collection[str] = ()
    runs_hooks: bool = True
    """Whether the runtime runs the CDI hooks, without which the spec's libraries are not found."""
    shares_devices: bool = False
    """Whether the runtime gives the container all of the host's devices anyway."""


def grant(spec: ContainerSpec, ray_ids: Sequence[str], host: GpuHost) -> tuple[ContainerSpec, str]:
    """Add the GPUs to a spec. Also return a warning if the container does not get exactly those."""
    driver = host.driver
    ids = ",".join(ray_ids)
    if driver.assigned is not None:
        gpus = [gpu for gpu in map(driver.find, ray_ids) if gpu]
        if len(gpus) < len(ray_ids):
            hidden = {VISIBLE: "", "NVIDIA_VISIBLE_DEVICES": "void"}
            return replace(spec, env={**spec.env, **hidden}), _NOT_ASSIGNED.format(ids)
        ids = ",".join(gpu.uuid or str(gpu.host_index) for gpu in gpus)
    # CUDA images set NVIDIA_VISIBLE_DEVICES=all, which NVIDIA's own runtime would obey.
    spec = replace(spec, env={**spec.env, VISIBLE: ids, "NVIDIA_VISIBLE_DEVICES": ids})
    sees_all = f"the container can open other GPUs than its own ({ids})"
    names = [_cdi_name(each, host) for each in ray_ids]
    problem, warning = _why_not_mountable(ray_ids, driver), ""
    has_others = host.shares_devices or any(map(_exposes_gpus, spec.mounts))
    if all(names) and (host.runs_hooks or problem):
        spec = replace(spec, cdi_devices=[*spec.cdi_devices, *names])
    elif not problem:
        spec = _mount(spec, [gpu for gpu in map(driver.find, ray_ids) if gpu], driver)
        if UNIFIED_MEMORY not in map(os.path.basename, driver.control_devices):
            warning = f"CUDA needs /dev/{UNIFIED_MEMORY}: run `nvidia-modprobe -u -c 0` on the host"
    elif _ALL in host.cdi_names:
        warning = f"{sees_all}, because the host's CDI spec lacks single devices: {_CDI_REMEDY}"
        return replace(spec, cdi_devices=[*spec.cdi_devices, _ALL]), warning
    else:
        remedy = f"install the NVIDIA driver, or {_CDI_REMEDY}"
        return spec, f"the container gets no GPU devices or libraries, because {problem}: {remedy}"
    if has_others:
        return spec, warning or f"{sees_all}, because it has access to the host's /dev"
    # CUDA numbers only the devices that it can open.
    return replace(spec, env={**spec.env, VISIBLE: ",".join(map(str, range(len(names))))}), warning


def _exposes_gpus(mount: Mount) -> bool:
    return mount.target.rstrip("/") == "/dev" or mount.target.removeprefix("/dev/nvidia").isdigit()


def _cdi_name(ray_id: str, host: GpuHost) -> str:
    gpu = host.driver.find(ray_id)
    names = (f"{NVIDIA_GPU}={each}" for each in ((gpu.uuid, gpu.host_index) if gpu else [ray_id]))
    return next((name for name in names if name in host.cdi_names), "")


def _why_not_mountable(ray_ids: Sequence[str], driver: Driver) -> str:
    if missing := [each for each in ray_ids if driver.find(each) is None]:
        return f"the node's user has no device /dev/nvidiaN for GPU {','.join(missing)}"
    return "" if driver.libraries else "the host has no libcuda.so.1"


def _mount(spec: ContainerSpec, gpus: Sequence[Gpu], driver: Driver) -> ContainerSpec:
    devices = [*(gpu.path for gpu in gpus), *driver.control_devices]
    mounts = [Mount(path, f"/dev/{os.path.basename(path)}", is_device=True) for path in devices]
    mounts += [Mount(path, f"{_LIBRARIES}/{name}", True) for name, path in driver.libraries.items()]
    mounts += [
        Mount(path, f"{_PROGRAMS}/{os.path.basename(path)}", True) for path in driver.programs
    ]
    # The pod's own volumes come last, so that they can replace the driver.
    search_paths = {"LD_LIBRARY_PATH": _LIBRARIES, "PATH": _PROGRAMS}
    return replace(spec, mounts=[*mounts, *spec.mounts], search_paths=search_paths)
