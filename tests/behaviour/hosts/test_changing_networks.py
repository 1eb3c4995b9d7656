"""Clusters on emulated hosts whose name servers, routes and firewalls change."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest
import yaml
from patience import eventually, seconds, timeout
from profile_hosts import login, profile_hosts
from ray_machines import Machine

from cluster.lab.harness.host_profiles import EXTERNAL, GATEWAY
from cluster.lab.harness.hosts import SWITCH, Hosts, address

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(900),
    pytest.mark.needs("host-profiles"),
]
EXAMPLE = Path(__file__).parents[3] / "examples" / "ray" / "raycluster.yaml"
OUTER = "raykube-head-svc.default.svc.cluster.local"


def as_root(hosts: Hosts, number: int, script: str) -> None:
    subprocess.run([*hosts.as_root(number), "sh", "-ec", script], check=True)


def use_name_server(hosts: Hosts, server: str, name: str) -> None:
    """Move all hosts to a new name server behind their gateway, which knows only one name."""
    options = "--conf-file=/dev/null --no-resolv --no-hosts --pid-file --bind-interfaces"
    options += f" --listen-address={server} --local=/#/ --host-record={name},{EXTERNAL}"
    as_root(hosts, SWITCH, f"ip address add {server}/32 dev lo; dnsmasq {options}")
    for number in hosts.numbers:
        # Network managers rename a new file, which fails on a container's bind mount.
        replace = "mv /etc/new /etc/resolv.conf 2>/dev/null || cat /etc/new >/etc/resolv.conf"
        as_root(hosts, number, f"echo nameserver {server} >/etc/new; {replace}")


def up(user: Machine, *options: str) -> None:
    user.raykube("up", "--members=1", f"--wait={seconds(120):.0f}s", *options)


def deploy(user: Machine) -> None:
    idle = "sh", "-c", "trap exit TERM; sleep 9999 & wait"
    user.kubectl("create", "deployment", "idle", "--image=raykube.dev/host-files", "--", *idle)
    user.kubectl("rollout", "status", "deployment/idle", timeout(60))


def resolves_and_rolls_out(user: Machine, name: str) -> None:
    lookup = "exec", "deployment/idle", "--", "timeout", "5", "getent", "hosts", name
    eventually(lambda: EXTERNAL in user.kubectl(*lookup), f"an old pod resolves {name}", 60)
    user.kubectl("rollout", "restart", "deployment/idle")
    user.kubectl("rollout", "status", "deployment/idle", timeout(60))


def warnings(user: Machine, *options: str) -> str:
    return user.tried(*user.command("status", *options)).stderr


def api_service(user: Machine) -> str:
    return user.kubectl("get", "service", "kubernetes", "-o=jsonpath={.spec.clusterIP}")


def test_two_hosts_recover_from_changes_and_the_doctor_finds_a_blocked_overlay() -> None:
    with profile_hosts("firewall", registry=False) as hosts:
        user = login(hosts)
        use_name_server(hosts, "10.17.0.10", "office.test")
        as_root(hosts, 2, f"ip route add 10.18.7.0/24 via {GATEWAY} table 52")
        up(user, "--ray-address=auto", "--nodes=2", "--cluster-domain=inner.test")
        assert api_service(user) == "10.21.0.1"
        deploy(user)
        assert "warning: network" not in warnings(user)

        use_name_server(hosts, "192.0.2.53", OUTER)
        for number in hosts.numbers:
            as_root(hosts, number, "echo 0 >/proc/sys/net/ipv4/ip_forward")
            as_root(hosts, number, "ip route flush root 10.20.0.0/16")
            as_root(hosts, number, f"ip route add default via {GATEWAY} table 30400")
            as_root(hosts, number, f"ip rule add from {address(number)} table 30400")
        as_root(hosts, 2, "ip link del rkover20")
        resolves_and_rolls_out(user, OUTER)
        assert "reach a pod on node-1" in user.raykube("doctor", "--pods")
        assert "net.ipv4.ip_forward" in warnings(user)

        as_root(hosts, 2, f"ip route add 10.21.0.0/16 via {GATEWAY}")
        eventually(lambda: "conflict with a route to 10.21.0.0/16" in warnings(user))
        as_root(hosts, 2, "iptables -I INPUT -p udp --dport 4789 -j DROP")
        report = user.tried(*user.command("doctor", "--pods"))
        assert report.returncode == 1
        assert "node-0 failed to reach a pod on node-1" in report.stdout
        assert "node-0 can resolve a Service's name, reach a Service, call the API" in report.stdout

        user.raykube("stop")
        assert "10.20" not in user.run("ip", "rule", number=2)
        up(user, "--overlay-port=21250")  # The hosts' firewalls leave this port open.
        user.raykube("doctor", "--pods")
        eventually(lambda: "doctor" not in user.kubectl("get", "namespaces"))


@pytest.mark.parametrize("profile", ["firewall", "user-single-id"])
def test_a_laptop_joins_a_vpn_and_the_remedy_moves_its_cluster(profile: str) -> None:
    with profile_hosts(profile, 1, registry=False, ray=False) as hosts:
        user = login(hosts)
        up(user, "--nodes=1")
        deploy(user)
        assert "warning: network" not in warnings(user)
        use_name_server(hosts, "192.0.2.53", "vpn.test")
        routed = "10.0.0.0/8" if profile == "firewall" else "10.17.0.0/16"
        as_root(hosts, 1, f"ip route add {routed} via {GATEWAY}")
        resolves_and_rolls_out(user, "vpn.test")
        eventually(lambda: f"conflict with a route to {routed}" in warnings(user))

        backup = f"{hosts.home}/backup"
        user.raykube("store", "snapshot", backup)
        user.raykube("stop")
        up(user, "--nodes=1", "--name=new", f"--restore={backup}")
        assert "warning: network" not in warnings(user, "--name=new")
        assert "resolve vpn.test" in user.raykube("doctor", "--name=new", "--lookup=vpn.test")


@pytest.mark.parametrize("profile", ["container", "restricted"])
def test_the_kuberay_examples_command_serves_localhost_and_outer_names(profile: str) -> None:
    head = yaml.safe_load(EXAMPLE.read_text())["spec"]["headGroupSpec"]["template"]["spec"]
    with profile_hosts(profile, 3, registry=False) as hosts:
        user = login(hosts)
        use_name_server(hosts, "10.96.0.10", OUTER)
        hook = head["containers"][0]["lifecycle"]["postStart"]["exec"]["command"]
        user.run("env", "KUBERNETES_SERVICE_HOST=10.96.0.1", *hook)
        read_log = "sh", "-c", "cat ~/raykube-up.log"
        eventually(lambda: "Cluster default is" in user.run(*read_log), "the start", 180)
        user.keep_kubeconfig()
        # A port-forward connects to localhost in the pod's network namespace.
        assert "node-2" in user.kubectl("--server=https://localhost:6443", "get", "nodes")
        user.raykube("doctor", f"--lookup={OUTER}")
        assert "warning: network" not in warnings(user)
