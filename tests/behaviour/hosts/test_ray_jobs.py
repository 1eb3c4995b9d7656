"""raykube on a Ray cluster whose workers do not have it, started by `ray job submit`."""

from __future__ import annotations

import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from patience import eventually
from ray_machines import Machine, only_ray, ready_nodes, status

from cluster.lab.harness.hosts import Hosts

EXAMPLES = Path(__file__).parents[3] / "examples"
pytestmark = [
    pytest.mark.cluster,
    pytest.mark.timeout(1500),
    pytest.mark.needs("ray-jobs", "hosts"),
]


@pytest.fixture(scope="module")
def bare_python(tmp_path_factory: pytest.TempPathFactory) -> str:
    python = only_ray(tmp_path_factory.mktemp("only-ray"))
    for module in ("raykube", "actors", "uvloop"):
        assert subprocess.run([python, "-I", "-c", f"import {module}"]).returncode
    return python


@pytest.fixture(scope="module")
def hosts(bare_python: str) -> Iterator[Hosts]:
    """Only host 1 has raykube. Host 3 is off."""
    pythons = {2: bare_python, 3: bare_python}
    with Hosts(3, off=1, pythons=pythons, dashboard=True) as made:
        yield made


@pytest.fixture
def head(hosts: Hosts) -> Machine:
    return Machine(hosts, f"{hosts.disk}/home")


def submit(head: Machine, hosts: Hosts, directory: Path, *command: str) -> str:
    home = f"{hosts.disk}/home"
    variables = {"RAYKUBE_HOME": home, "KUBECONFIG": f"{home}/kubeconfig"}
    return head.run(
        *(sys.executable, "-m", "ray.scripts.scripts", "job", "submit"),
        *("--address=http://127.0.0.1:8265", f"--working-dir={directory}", "--", "env"),
        *(f"{name}={value}" for name, value in variables.items()),
        *command,
        usual_s=600,
    )


def serves_guestbook(head: Machine) -> bool:
    page = "/api/v1/namespaces/default/services/guestbook:8080/proxy/"
    return "back end guestbook-backend" in head.kubectl("get", "--raw", page)


@pytest.mark.more
def test_a_job_starts_a_cluster_that_outlives_it_and_spreads_to_new_hosts(
    hosts: Hosts, head: Machine, tmp_path: Path
) -> None:
    for name in ("actors", "cluster"):
        (tmp_path / f"{name}.py").write_text(f"raise SystemExit('imported the job\\'s {name}.py')")
    up = head.command("up", "--ray-address=auto", "--nodes=auto", "--members=1", "--wait=10m")
    assert "succeeded" in submit(head, hosts, tmp_path, *up)
    try:
        hosts.power_on(3)
        eventually(lambda: len(ready_nodes(head)) == 3, usual_s=400)
        head.kubectl("cordon", "node-0")
        head.kubectl("apply", "-f", str(EXAMPLES / "guestbook" / "guestbook.yaml"))
        eventually(lambda: serves_guestbook(head), usual_s=200)
        head.kubectl("uncordon", "node-0")

        before = status(head)["node-1"]
        assert before["host"] == "address=10.77.0.2"
        head.raykube("kill", "node-1")

        def has_restarted() -> bool:
            after = status(head)["node-1"]
            return bool(after["ready"] and after["pid"] != before["pid"])

        eventually(has_restarted, usual_s=200)
        eventually(lambda: serves_guestbook(head), usual_s=200)
        (tmp_path / "task.py").write_text(TASK)
        assert "task got: 200" in head.run(sys.executable, "-P", str(tmp_path / "task.py"))
    finally:
        head.raykube("down")


TASK = """
import urllib.request, ray, raykube

@ray.remote(num_cpus=0, resources={"node:10.77.0.3": 0.01})
def fetch(kube):
    host, port = raykube.connect().service_address("guestbook.default")
    assert (host, port) == kube.service_address("guestbook")
    return urllib.request.urlopen(f"http://{host}:{port}/healthz", timeout=60).status

ray.init(address="auto")
task = fetch.options(runtime_env=raykube.runtime_env())
print("task got:", ray.get(task.remote(raykube.connect())))
"""


@pytest.mark.needs("redis-server")
def test_the_example_uses_redis_from_tasks(hosts: Hosts, head: Machine) -> None:
    output = submit(head, hosts, EXAMPLES / "ray", sys.executable, "redis_from_tasks.py")
    assert "After a restart, Redis still has 7837 primes" in output


@pytest.mark.more
@pytest.mark.parametrize(
    "variables", [["RAY_AUTH_TOKEN=wrong"], ["RAY_AUTH_TOKEN_PATH="], ["RAY_AUTH_MODE=disabled"]]
)
def test_a_missing_or_wrong_token_is_explained_in_one_line(
    head: Machine, variables: list[str]
) -> None:
    done = head.tried("env", *variables, *head.command("status", "--ray-address=auto"))
    assert done.returncode == 1
    [line] = done.stderr.splitlines()
    assert "needs a token" in line
