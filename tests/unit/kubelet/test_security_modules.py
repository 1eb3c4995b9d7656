"""AppArmor's default profile and SELinux options, on a mock /sys."""

from __future__ import annotations

from pathlib import Path

import pytest

from cluster.engine.interface.containers import ContainerSpec, Mount
from cluster.kubelet.containers import security_modules

ENABLED = {"module/apparmor/parameters/enabled": "Y"}
LOADED = ENABLED | {"kernel/security/apparmor/profiles": "docker-default (enforce)\n"}


@pytest.mark.parametrize(
    ("files", "profile", "expected"),
    [
        ({}, "", ["not enabled"]),
        (ENABLED, "", ["use a Localhost profile"]),
        (LOADED, "docker-default", []),
        ({"fs/selinux/enforce": "1"}, "", ["seLinuxOptions", "not enabled"]),
    ],
)
def test_a_setting_is_applied_or_reported(
    tmp_path: Path, files: dict[str, str], profile: str, expected: list[str]
) -> None:
    for name, content in files.items():
        (tmp_path / name).parent.mkdir(parents=True)
        (tmp_path / name).write_text(content)
    context = {"appArmorProfile": {"type": "RuntimeDefault"}, "seLinuxOptions": {"level": "s0"}}
    pod, spec = {"spec": {"securityContext": context}}, ContainerSpec("u", "c", 0, "", [], {}, "")
    assert security_modules.resolve({"spec": {}}, {}, spec, "process", str(tmp_path)) == (spec, [])
    spec, warnings = security_modules.resolve(pod, {}, spec, "process", str(tmp_path))
    assert spec.app_armor.name == profile
    assert all(text in warning for text, warning in zip(expected, warnings, strict=True))


def test_volumes_are_relabelled_only_on_a_host_with_selinux(tmp_path: Path) -> None:
    pod = {"spec": {"securityContext": {"seLinuxOptions": {"level": "s0"}}}}
    spec = ContainerSpec("u", "c", 0, "", [], {}, "", mounts=[Mount("/a", "/b", relabel=True)])
    assert not security_modules.resolve(pod, {}, spec, "cri-o", str(tmp_path))[0].mounts[0].relabel
    (tmp_path / "fs/selinux").mkdir(parents=True)
    (tmp_path / "fs/selinux/enforce").touch()
    assert security_modules.resolve(pod, {}, spec, "cri-o", str(tmp_path)) == (spec, [])
