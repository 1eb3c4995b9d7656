"""Finds the device files and libraries of the host's NVIDIA driver, without loading the driver."""

from __future__ import annotations

import contextlib
import os
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

UNIFIED_MEMORY = "nvidia-uvm"
_CONTROL_DEVICES = ("nvidiactl", UNIFIED_MEMORY, "nvidia-uvm-tools", "nvidia-modeset")
_LIBRARIES = ("libcuda", "libcudadebugger", "libnvidia-*", "libnvcuvid", "libnvoptix")
_LIBRARY_DIRECTORIES = (
    f"usr/lib/{os.uname().machine}-linux-gnu",
    "usr/lib64",
    "usr/lib",
    "usr/local/nvidia/lib64",
)
_PROGRAMS = ("usr/bin/nvidia-smi", "usr/local/nvidia/bin/nvidia-smi")


@dataclass(frozen=True)
class Gpu:
    path: str
    host_index: int
    """The position among all of the host's GPUs, by which a CDI spec names the device."""
    uuid: str = ""


@dataclass(frozen=True)
class Driver:
    gpus: Sequence[Gpu]
    """The GPUs that this process can open, in the order in which CUDA numbers them."""
    control_devices: Sequence[str]
    libraries: Mapping[str, str]
    """The real path of each library, by each of its file names."""
    programs: Sequence[str]
    assigned: Sequence[Gpu] | None = None
    """The GPUs of the container in which Ray runs, if it can open others too."""
    has_cuda_selection: bool = False
    """Whether CUDA_VISIBLE_DEVICES has given Ray its IDs. Otherwise Ray counts from 0."""

    def find(self, ray_id: str) -> Gpu | None:
        """Look a GPU up by its index, or by a prefix of its UUID as CUDA does."""
        allowed = self.gpus if self.assigned is None else self.assigned
        if not ray_id.isdecimal():
            return next((gpu for gpu in allowed if gpu.uuid.startswith(ray_id)), None)
        numbered = self.gpus if self.has_cuda_selection else allowed
        gpu = numbered[int(ray_id)] if int(ray_id) < len(numbered) else None
        return gpu if gpu in allowed else None


def has_other_vendor() -> bool:
    """Whether Ray's GPUs on this host are AMD's."""
    return os.path.exists("/dev/kfd") and not os.path.exists("/dev/nvidiactl")


def discover(root: Path = Path("/")) -> Driver:
    """Describe the driver, whose parts are empty if they are not installed. This call blocks."""
    # A Slurm job or a container may use only some GPUs, and NVML counts only those.
    gpus = [gpu for gpu in _all_gpus(root) if os.access(gpu.path, os.R_OK | os.W_OK)]
    return Driver(
        gpus=gpus,
        assigned=_assigned(gpus, root, os.environ.get("NVIDIA_VISIBLE_DEVICES", "")),
        has_cuda_selection=bool(os.environ.get("CUDA_VISIBLE_DEVICES")),
        control_devices=_existing(root / "dev", _CONTROL_DEVICES),
        libraries=_libraries(root),
        programs=_existing(root, _PROGRAMS)[:1],
    )


def _assigned(gpus: Sequence[Gpu], root: Path, selection: str) -> list[Gpu] | None:
    """Apply the assignment of an outer cluster, which a privileged container can ignore."""
    if selection == "none":
        return []
    names = {name.strip() for name in selection.split(",")}
    if selection.startswith("/"):  # The device plugin lists the GPUs as mounts in this directory.
        names = {path.name for path in (root / selection.lstrip("/")).glob("*")} or names
    is_list = all(name.isdecimal() or name.startswith("GPU-") for name in names)
    # With only its own devices, a container cannot see the indexes that they have on the host.
    if not is_list or len(gpus) <= len(names):
        return None
    return [gpu for gpu in gpus if names & {gpu.uuid, str(gpu.host_index)}]


def _existing(directory: Path, names: Sequence[str]) -> list[str]:
    return [str(directory / name) for name in names if os.path.exists(directory / name)]


def _all_gpus(root: Path) -> list[Gpu]:
    """List the GPUs by PCI address. Their device files may be numbered in another order."""
    gpus = []
    for index, path in enumerate(sorted(root.glob("proc/driver/nvidia/gpus/*/information"))):
        with contextlib.suppress(OSError, KeyError):
            lines = (line.partition(":") for line in path.read_text().splitlines())
            fields = {name: value.strip() for name, _, value in lines}
            gpus.append(
                Gpu(str(root / f"dev/nvidia{fields['Device Minor']}"), index, fields["GPU UUID"])
            )
    paths = sorted(map(str, root.glob("dev/nvidia[0-9]*")), key=lambda path: (len(path), path))
    return gpus or [Gpu(path, index) for index, path in enumerate(paths)]


def _libraries(root: Path) -> dict[str, str]:
    configured = filter(None, os.environ.get("LD_LIBRARY_PATH", "").split(":"))
    for name in (*_LIBRARY_DIRECTORIES, *configured):
        if os.path.isfile(cuda := root / name / "libcuda.so.1"):
            return {
                path.name: str(path.resolve())
                for directory in (cuda.parent, cuda.resolve().parent)
                for library in _LIBRARIES
                for path in sorted(directory.glob(f"{library}.so*"))
                if path.is_file()
            }
    return {}
