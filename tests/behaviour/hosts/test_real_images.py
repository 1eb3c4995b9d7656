"""Redis, PostgreSQL and nginx are pulled from a registry and work on every kind of host."""

from __future__ import annotations

import json
import re
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
from patience import eventually, seconds
from profile_hosts import login, profile_hosts
from ray_machines import Machine

from cluster.lab.harness.host_profiles import PROFILES
from cluster.lab.harness.hosts import Hosts
from cluster.machinery import meta

SCENARIO = Path(__file__).with_name("scenario")
IN_DEFAULT_SUITE = ("user", "restricted")
pytestmark = [pytest.mark.cluster, pytest.mark.timeout(900), pytest.mark.needs("host-profiles")]

REDIS = "printf '{}\\r\\nQUIT\\r\\n' | nc -w 20 redis 6379"
SQL = "psql -h postgres.default.svc.cluster.local -U postgres -Atc '{}'"
INVENTORY = """
ps -ww -eo stat=,args= | sed -n 's/^[^Z][^ ]* *//p'
ip -o link | cut -d: -f2
cut -d' ' -f2 /proc/mounts
nft list tables | grep -v -e ' filter$' -e ' nat$'
iptables -S
find /tmp /dev/shm /run "$HOME/.raykube" -mindepth 1 -maxdepth 1
"""
OF_THE_HOST = re.compile(
    r"ray::IDLE|ray_zygote\.py|^/tmp/ray$|^/run/(mount|xtables.lock)$|^(ps|sed) "
)
"""Ray's idle workers, the process that forks them, and the traces of system programs."""


@pytest.mark.parametrize(
    "profile",
    [
        pytest.param(name, marks=[] if name in IN_DEFAULT_SUITE else [pytest.mark.more])
        for name, profile in PROFILES.items()
        if profile.has_own_system
    ],
)
def test_servers_are_reachable_keep_their_data_and_leave_nothing(profile: str) -> None:
    on_ray = profile != "laptop"
    with profile_hosts(profile, 2 if on_ray else 1, ray=on_ray) as hosts:
        user, before = login(hosts), inventory(hosts)
        wait = f"--wait={seconds(120):.0f}s"
        place = ["--ray-address=auto", "--nodes=auto"] if on_ray else ["--nodes=2"]
        with diagnosed(user):
            user.raykube("up", *place, "--members=1", wait)
            deploy(user)
            check_services(user, on_ray)
            check_exec_and_logs(user)
            client = ready_pods(user, "client")[0]
            assert ":1" in shell(user, client, REDIS.format("SADD kept 41"))
            shell(user, client, SQL.format("CREATE TABLE kept AS SELECT 42"))

            user.raykube("stop")
            if hosts.profile.is_batch_job:
                start_next_job(hosts)
                before = inventory(hosts)
            user.raykube("start", wait)
            check_data(user)
        user.raykube("down")
        eventually(lambda: inventory(hosts) <= before, lambda: inventory(hosts) - before, 20)


@contextmanager
def diagnosed(user: Machine) -> Iterator[None]:
    """Print the state of the pods and nodes if the block fails."""
    try:
        yield
    except BaseException:
        script = """exec 2>&1
            kubectl get pods,nodes -o wide; kubectl get events --field-selector type=Warning
            kubectl logs -l app --prefix --ignore-errors"""
        print(user.tried("sh", "-c", script).stdout)
        for node in ("node-0", "node-1"):
            print(user.tried("raykube", "logs", node).stdout[-4000:])
        raise


def deploy(user: Machine) -> None:
    user.kubectl("label", "node", "node-0", "first=true")
    eventually(lambda: user.kubectl("label", "node", "node-1", "last=true"))
    user.kubectl("apply", "-f", str(SCENARIO / "servers.yaml"))
    eventually(lambda: len(ready_pods(user)) == 6, "all pods are ready", 90)


def ready_pods(user: Machine, prefix: str = "") -> list[str]:
    pods = json.loads(user.kubectl("get", "--raw", "/api/v1/namespaces/default/pods"))["items"]
    names = [meta.name(pod) for pod in pods if meta.condition_is(pod, "Ready")]
    return [name for name in names if name.startswith(prefix)]


def shell(user: Machine, pod: str, script: str) -> str:
    return user.kubectl("exec", pod, "--", "sh", "-ec", script)


def expect_in_clients(user: Machine, script: str, expected: set[str]) -> None:
    """Wait until the script prints the expected lines in the client pod of each node."""

    def prints_expected_lines() -> bool:
        clients = ready_pods(user, "client")
        for client in clients:
            assert set(shell(user, client, script).splitlines()) >= expected, client
        return len(clients) == 2

    eventually(prints_expected_lines, script, 90)


def check_services(user: Machine, on_ray: bool) -> None:
    pages = {f"nginx in {pod}" for pod in ready_pods(user, "nginx")}
    assert len(pages) == 2
    fetch = "for _ in $(seq 12); do timeout 20 wget -qO- http://nginx; done"
    script = "; ".join([REDIS.format("PING"), SQL.format("SELECT 7"), fetch])
    expect_in_clients(user, script, {"+PONG", "7", *pages})

    driver = ("python", str(SCENARIO / "reach_from_tasks.py"), "auto" if on_ray else "local")
    responses = json.loads(user.run(*driver).splitlines()[-1])
    expected = {"redis": "+PONG", "nginx": "HTTP/1.1 200", "postgres": "N"}
    assert responses == [expected] * (2 if on_ray else 1)


def check_exec_and_logs(user: Machine) -> None:
    assert shell(user, "redis-0", "cat /etc/image-name; redis-cli ping") == "redis\nPONG\n"
    assert user.tried("kubectl", "exec", "postgres-0", "--", "sh", "-c", "exit 3").returncode == 3
    logs = user.kubectl("logs", "--selector=app in (redis,postgres,nginx)", "--tail=-1")
    for line in ("Ready to accept connections", "database system is ready", '"GET / HTTP/1.0" 200'):
        assert line in logs


def check_data(user: Machine) -> None:
    script = f"{REDIS.format('SMEMBERS kept')}; {SQL.format('TABLE kept')}"
    expect_in_clients(user, script, {"41", "42"})


def start_next_job(hosts: Hosts) -> None:
    for switch in (hosts.power_off, hosts.power_on):
        for number in hosts.numbers:
            switch(number)


def inventory(hosts: Hosts) -> set[tuple[int, str]]:
    """Return the processes, links, mounts, firewall rules and temporary files of all hosts."""
    items = set()
    for number in hosts.numbers:
        command = [*hosts.as_root(number), "env", f"HOME={hosts.home}", "sh", "-c", INVENTORY]
        lines = subprocess.run(command, capture_output=True, text=True).stdout.splitlines()
        assert "/proc" in lines
        items |= {(number, line) for line in lines if not OF_THE_HOST.search(line)}
    return items
