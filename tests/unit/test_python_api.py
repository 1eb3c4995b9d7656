"""`import raykube` next to a user's own modules, and the address of a Service."""

from __future__ import annotations

import os
import pickle
import subprocess
import sys
from pathlib import Path

import pytest
from patience import seconds

import raykube
from cluster.handle import service_address

NODES = [
    {
        "metadata": {"name": name},
        "status": {
            "addresses": [{"type": "InternalIP", "address": address}],
            "conditions": [{"type": "Ready", "status": ready}],
        },
    }
    for name, address, ready in (("lost", "192.0.2.1", "Unknown"), ("up", "192.0.2.2", "True"))
]
PORT = {"name": "db", "port": 5432}


def python(directory: Path, *arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, *arguments],
        cwd=directory,
        env={**os.environ, "PYTHONPATH": str(directory)},  # As in a job with a working_dir.
        capture_output=True,
        text=True,
        timeout=seconds(),
    )


def test_the_import_loads_nothing_else(tmp_path: Path) -> None:
    code = "import sys, raykube; print(*sys.modules)"
    assert not {"actors", "cluster", "ray"} & set(python(tmp_path, "-c", code).stdout.split())


@pytest.mark.parametrize(
    ("file", "code"),
    [
        ("cluster.py", "import raykube; raykube.up; import cluster as own"),
        ("actors.py", "from raykube.testing import dev_cluster; import actors as own"),
        ("actors/__init__.py", "import actors as own, raykube.controllers, raykube.scheduler"),
    ],
)
def test_a_module_with_the_name_of_a_package_stays_untouched(
    tmp_path: Path, file: str, code: str
) -> None:
    (tmp_path / file).parent.mkdir(exist_ok=True)
    (tmp_path / file).write_text("client = 'mine'")
    code += "; print({k: v for k, v in vars(own).items() if k[0] != '_'})"
    done = python(tmp_path, "-Werror", "-c", code)
    assert done.stdout == "{'client': 'mine'}\n", done.stderr


def test_an_api_error_can_leave_a_ray_task() -> None:
    error = pickle.loads(pickle.dumps(raykube.ApiError({"code": 404, "message": "not found"})))
    assert (error.code, str(error)) == (404, "not found")


def test_the_command_ignores_such_modules(tmp_path: Path) -> None:
    for name in ("actors", "cluster"):
        (tmp_path / f"{name}.py").write_text("raise SystemExit('imported')")
    done = python(tmp_path, "-m", "raykube", "version")
    assert done.stdout.startswith(f"raykube {raykube.__version__} (Ray "), done.stderr


@pytest.mark.parametrize(
    "code",
    [
        "from raykube import up",
        "import raykube.client",
        "from raykube.testing import dev_cluster",
        "from raykube.__main__ import main; main()",
    ],
)
def test_other_systems_get_instructions_for_linux(tmp_path: Path, code: str) -> None:
    result = python(tmp_path, "-c", f"import sys; sys.platform = 'darwin'; {code}")
    assert result.returncode == 1
    assert "raykube runs only on Linux" in result.stderr
    assert "limactl start" in result.stderr


def test_the_pytest_plugin_loads_on_other_systems(tmp_path: Path) -> None:
    code = "import sys, pytest; sys.platform = 'win32'; import raykube.testing.fixtures"
    assert python(tmp_path, "-Werror", "-c", code).stderr == ""


def address(spec, port=None, *, local="", loopback=False, status=None, slices=()):
    service = {
        "metadata": {"name": "s"},
        "spec": {"clusterIP": "10.0.0.9"} | spec,
        "status": status,
    }
    return service_address.choose(
        service, port, NODES, slices, local.__eq__, api_is_on_loopback=loopback
    )


def test_a_host_with_a_node_uses_the_cluster_ip_and_others_use_what_is_exposed() -> None:
    exposed = {"ports": [PORT | {"nodePort": 30001}]}
    balanced = {"loadBalancer": {"ingress": [{"ip": "198.51.100.1"}]}}
    assert address(exposed, local="192.0.2.2") == ("10.0.0.9", 5432)
    assert address(exposed) == ("192.0.2.2", 30001)
    assert address(exposed, loopback=True) == ("127.0.0.1", 30001)
    assert address(exposed, status=balanced) == ("198.51.100.1", 5432)
    with pytest.raises(LookupError, match="not reachable from this host"):
        address({"ports": [PORT]})


def test_a_headless_service_gives_a_ready_pod() -> None:
    pods = [
        {"addresses": [ip], "conditions": {"ready": ready}}
        for ip, ready in (("10.1.0.1", False), ("10.1.0.2", True))
    ]
    slices = [{"ports": [{"name": "db", "port": 15432}], "endpoints": pods}]
    headless = {"clusterIP": "None", "ports": [PORT]}
    assert address(headless, local="192.0.2.2", slices=slices) == ("10.1.0.2", 15432)
    with pytest.raises(LookupError, match="no ready pod"):
        address(headless, local="192.0.2.2")


def test_one_of_several_ports_must_be_named() -> None:
    two = {"ports": [PORT, {"name": "metrics", "port": 9187}]}
    assert address(two, "metrics", local="192.0.2.2") == address(two, 9187, local="192.0.2.2")
    with pytest.raises(LookupError, match="needs the argument `port`; its ports: db, metrics"):
        address(two)
    with pytest.raises(LookupError, match="has no port http"):
        address(two, "http")
