"""The Ingress address of a two-host cluster, reached from its hosts and from a neighbour."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest
from patience import eventually, seconds, timeout
from ray_machines import Machine

from cluster.lab.harness.hosts import quick

pytestmark = [pytest.mark.cluster, pytest.mark.needs("haproxy", "hosts")]
WEB = "cd /tmp; echo served >index.html; exec {} -m http.server 8080"
IMPATIENT = """
ip addr add 10.77.0.99/24 dev br0
cd /proc/sys/net/ipv4/neigh/br0
echo 1000 >base_reachable_time_ms
echo 1 >delay_first_probe_time
"""
"""Sets up a client that quickly re-resolves unresponsive neighbours."""
ASK = """
import sys, urllib.request as u
asked = u.Request(f"http://{sys.argv[1]}/", headers={"Host": "web.example"})
for _ in range(int(sys.argv[2])):
    print(u.urlopen(asked, timeout=float(sys.argv[3])).read())
"""


def test_an_ingress_survives_the_loss_of_the_host_with_its_address() -> None:
    with quick(2) as hosts:
        own = Machine(hosts, f"{hosts.disk}/home")
        pool = ("--load-balancer-pool", "10.77.0.200-10.77.0.203")
        own.up("--members", "1", "--nodes", "2", "--no-metrics", *pool)
        address = serve(own)
        beside = ["ip", "netns", "exec", hosts._switch]
        subprocess.run([*beside, "sh", "-ec", IMPATIENT], check=True)
        second = json.loads(own.run("ip", "-j", "link", "show", "eth0", number=2))[0]["address"]
        heard = ("neigh", "replace", address, "lladdr", second, "dev", "br0", "nud", "reachable")

        def served(place: list[str], times: int = 1) -> bool:
            command = [*place, sys.executable, "-c", ASK, address, str(times), str(seconds(2))]
            done = subprocess.run(command, capture_output=True, text=True, timeout=seconds(120))
            return done.stdout.count("served") == times

        for number in (1, 2):
            eventually(lambda n=number: served(hosts.inside(n)), f"from machine {number}")
        subprocess.run([*beside, "ip", *heard], check=True)  # As if that host had responded first.
        assert served(beside), "by the second machine"
        hosts.power_off(2)
        eventually(lambda: served(beside), "by the first machine")
        for place in (beside, hosts.inside(1)):
            assert served(place, 10), "no request goes to the machine that is lost"


def serve(own: Machine) -> str:
    """Create an Ingress whose pod is on the first host, and return its address."""
    nodes = json.loads(own.kubectl("get", "nodes", "-o", "json"))["items"]
    places = {each["status"]["addresses"][0]["address"]: each["metadata"]["name"] for each in nodes}
    pinned = json.dumps({"spec": {"nodeName": places["10.77.0.1"]}})
    command = ("--image=any", "--command", "--", "sh", "-c", WEB.format(sys.executable))
    own.kubectl("run", "web", f"--overrides={pinned}", *command)
    own.kubectl("expose", "pod", "web", "--port=80", "--target-port=8080")
    own.kubectl("create", "ingress", "web", "--rule=web.example/*=web:80")
    path = "{.status.loadBalancer.ingress[0].ip}"
    own.kubectl("wait", f"--for=jsonpath={path}", "ingress/web", timeout())
    return own.kubectl("get", "ingress", "web", "-o", f"jsonpath={path}")
