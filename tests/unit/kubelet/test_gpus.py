"""The devices and libraries that a container gets for Ray's GPUs, with a mock driver."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from cluster.engine.interface.containers import ContainerSpec, Mount
from cluster.kubelet.allocation import node_gpus
from cluster.kubelet.allocation.gpu_access import VISIBLE, GpuHost, grant
from cluster.kubelet.allocation.ray_resources import GPU, NVIDIA_GPU
from cluster.kubelet.devices.nvidia_driver import discover

SPEC = ContainerSpec("uid", "c", 0, "", [], {VISIBLE: "7"}, "")
CDI = [f"{NVIDIA_GPU}={name}" for name in ("0", "1", "2", "all")]


@pytest.fixture
def root(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A host whose GPUs have the minor numbers 2, 0 and 1."""
    for variable in ("LD_LIBRARY_PATH", "NVIDIA_VISIBLE_DEVICES", VISIBLE):
        monkeypatch.delenv(variable, raising=False)
    files = dict.fromkeys(("dev/nvidiactl", "dev/nvidia-uvm", "usr/lib64/libcuda.so.1"), "")
    for bus, minor in zip("abc", "201", strict=True):
        information = f"GPU UUID: \t GPU-{bus}123\nDevice Minor: \t {minor}\n"
        files |= {f"proc/driver/nvidia/gpus/0000:0{bus}:00.0/information": information}
        files |= {f"dev/nvidia{minor}": ""}
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / name).write_text(content)
    return tmp_path


def devices(spec: ContainerSpec) -> list[str]:
    return [each.target.removeprefix("/dev/nvidia") for each in spec.mounts if each.is_device]


@pytest.mark.parametrize("ids", [["0", "2"], ["GPU-a123", "GPU-c"]])
def test_rays_ids_select_devices_in_pci_order(root: Path, ids: list[str]) -> None:
    spec, warning = grant(SPEC, ids, GpuHost(discover(root)))
    assert (devices(spec), spec.env[VISIBLE], warning) == (["2", "1", "ctl", "-uvm"], "0,1", "")


@pytest.mark.parametrize("assigned", ["GPU-c123", "2"])
def test_a_privileged_ray_pod_passes_on_only_its_assigned_gpu(
    root: Path, monkeypatch: pytest.MonkeyPatch, assigned: str
) -> None:
    monkeypatch.setenv("NVIDIA_VISIBLE_DEVICES", assigned)
    spec, warning = grant(SPEC, ["0"], GpuHost(discover(root)))
    assert (devices(spec), warning) == (["1", "ctl", "-uvm"], "")
    spec, _ = grant(SPEC, ["0"], GpuHost(discover(root), shares_devices=True))
    assert spec.env[VISIBLE] == "GPU-c123"
    for other in ("1", "GPU-a123"):
        spec, warning = grant(SPEC, [other], GpuHost(discover(root), CDI))
        assert (spec.cdi_devices, devices(spec), spec.env[VISIBLE]) == ((), [], "")
        assert "NVIDIA_VISIBLE_DEVICES" in warning
    monkeypatch.setenv(VISIBLE, assigned)
    assert devices(grant(SPEC, [assigned], GpuHost(discover(root)))[0])[0] == "1"


def test_an_assignment_can_be_a_directory_of_mounts(root: Path, monkeypatch) -> None:
    (root / "run/devices/GPU-b123").mkdir(parents=True)
    monkeypatch.setenv("NVIDIA_VISIBLE_DEVICES", "/run/devices")
    assert devices(grant(SPEC, ["0"], GpuHost(discover(root)))[0])[0] == "0"


def test_a_job_with_some_of_the_hosts_gpus_gets_the_right_cdi_device(root: Path) -> None:
    (root / "dev/nvidia2").unlink()
    spec, _ = grant(SPEC, ["1"], GpuHost(discover(root), CDI))
    assert (spec.cdi_devices, devices(spec), spec.env[VISIBLE]) == ([CDI[2]], [], "0")
    spec, _ = grant(SPEC, ["1"], GpuHost(discover(root), CDI, runs_hooks=False))
    assert (spec.cdi_devices, devices(spec)) == ((), ["1", "ctl", "-uvm"])


@pytest.mark.parametrize(
    ("missing", "text"),
    [
        ("dev/nvidia1", "for GPU 2"),
        ("usr/lib64/libcuda.so.1", "no libcuda"),
        ("dev/nvidia-uvm", "modprobe"),
    ],
)
def test_an_incomplete_driver_is_reported(root: Path, missing: str, text: str) -> None:
    (root / missing).unlink()
    assert text in grant(SPEC, ["2"], GpuHost(discover(root)))[1]


def test_a_container_that_sees_all_gpus_keeps_rays_ids_and_gets_a_warning(root: Path) -> None:
    for spec, warning in (
        grant(SPEC, ["1", "2"], GpuHost(discover(root / "empty"), CDI[-1:])),
        grant(replace(SPEC, mounts=[Mount("/dev", "/dev")]), ["1", "2"], GpuHost(discover(root))),
    ):
        assert spec.env[VISIBLE] == "1,2"
        assert "other GPUs" in warning


def test_a_device_plugin_keeps_its_resource_name() -> None:
    plugins: dict[str, str] = {}
    node: Any = SimpleNamespace(
        allocatable={GPU: "4"},
        reservations=SimpleNamespace(capacity={GPU: 4}, gpus=lambda _uid: []),
        devices=SimpleNamespace(amounts=lambda: (plugins, plugins), uids=set),
    )
    pod = {"spec": {"containers": [{"name": "c", "resources": {"requests": {NVIDIA_GPU: "1"}}}]}}
    assert node_gpus.requests(node, pod) == {NVIDIA_GPU: 1}
    without_gpus = replace(SPEC, name="other", env={})
    assert asyncio.run(node_gpus.add_to(node, pod, without_gpus))[0].env == {VISIBLE: ""}
    plugins[NVIDIA_GPU], node.devices.uids = "2", lambda: {"uid"}
    assert node_gpus.requests(node, pod) == node_gpus.alias_capacity(node) == {}
    assert asyncio.run(node_gpus.add_to(node, pod, SPEC)) == (SPEC, "")
