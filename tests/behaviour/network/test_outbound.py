"""pasta and slirp4netns, run by an ordinary user on a host in temporary namespaces."""

from __future__ import annotations

import json
import subprocess
import sys

import pytest
from patience import seconds

HOST = """
ip link set lo up && ip link add eth0 up type veth peer name far && ip link set far up
ip address add 192.0.2.1/24 dev eth0 && ip route add default via 192.0.2.254
mount -t tmpfs tun /dev/net && mknod -m 666 /dev/net/tun c 10 200 && exec "$@"
"""
SCENARIO = """
import encodings.idna, json, os, socket, subprocess, sys
from cluster.engine.system import linux
from cluster.rootless import outbound

os.setgid(1000), os.setuid(1000), linux.prctl(linux.PR_SET_DUMPABLE, 1)
holder = subprocess.Popen(["unshare", "-Urn", "sh", "-c", "echo; sleep 600"], stdout=-1)
holder.stdout.readline()
linux.setns(f"/proc/{holder.pid}/ns/user")
outbound.run(outbound.commands(1500)[sys.argv[1]], holder.pid)
server = socket.create_server(("0.0.0.0", 8000))
linux.setns(f"/proc/{holder.pid}/ns/net")
gateway = json.loads(subprocess.check_output(["ip", "-j", "route"]))[0]["gateway"]
accepted_at = []
for address, timeout_s in ((gateway, 1), ("192.0.2.1", 60)):
    client = socket.socket()
    client.settimeout(timeout_s)
    if client.connect_ex((address, 8000)) == 0:
        accepted_at.append(server.accept()[0].getsockname()[0])
print(json.dumps(accepted_at))
"""


@pytest.mark.needs("pod-networks")
@pytest.mark.parametrize("program", ["pasta", "slirp4netns"])
def test_pods_reach_the_hosts_address_but_not_its_loopback(program: str) -> None:
    apart = ["unshare", "--net", "--mount-proc", "--pid", "--fork", "--kill-child"]
    command = [*apart, "sh", "-c", HOST, "sh", sys.executable, "-c", SCENARIO, program]
    assert json.loads(subprocess.check_output(command, timeout=seconds(90))) == ["192.0.2.1"]
