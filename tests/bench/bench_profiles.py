"""Measures Redis requests per second from a Ray task on another host, for each host profile.

usage: scripts/bench profiles [--rounds 5] [firewall user restricted]

All clusters run at the same time, and are measured in turn with redis-benchmark. The first profile
is the peer; `firewall` runs raykube as root. It needs root.
"""

from __future__ import annotations

import argparse
import contextlib
import json
import statistics

from figures import tell
from patience import eventually
from profile_hosts import login, profile_hosts
from ray_machines import Machine

LOADS = {
    "1 client": "-t get -c 1 -n 10000",
    "50 clients": "-t get -c 50 -n 40000",
    "50 clients, pipeline 16": "-t get -c 50 -P 16 -n 400000",
    "4 clients, writes of 64 KiB": "-t set -r 1 -d 65536 -c 4 -n 2000",  # -r selects another key.
}
DRIVER = """
import json, subprocess, sys, ray, raykube

@ray.remote(num_cpus=0)
def measure(kube, load):
    host, port = kube.service_address("redis")
    command = f"redis-benchmark -h {host} -p {port} --csv {load}".split()
    return float(subprocess.check_output(command, text=True).splitlines()[-1].split('"')[3])

kube = raykube.connect()
status = kube.get("node", kube.get("pod", "redis")["spec"]["nodeName"])["status"]
server = {each["address"] for each in status["addresses"]}
ray.init("auto", log_to_driver=False)
(other,) = [node["NodeID"] for node in ray.nodes() if node["NodeManagerAddress"] not in server]
task = measure.options(label_selector={"ray.io/node-id": other})
print(json.dumps([ray.get(task.remote(kube, load)) for load in sys.argv[1:]]))
"""


def measure(user: Machine) -> list[float]:
    rates: list[float] = json.loads(user.run("python", "-c", DRIVER, *LOADS.values()))
    return rates


def deploy(user: Machine) -> None:
    user.raykube("up", "--ray-address=auto", "--nodes=2", "--members=1", "--wait=300s")
    user.kubectl("run", "redis", "--image=redis:7-alpine", "--port=6379", "--expose")
    user.kubectl("wait", "--for=condition=Ready", "pod/redis", "--timeout=200s")
    eventually(lambda: measure(user), "Redis responds", 60)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("profiles", nargs="*", default=["firewall", "user", "restricted"])
    options = parser.parse_args()
    with contextlib.ExitStack() as cleanup:
        users = [login(cleanup.enter_context(profile_hosts(name))) for name in options.profiles]
        for user in users:
            cleanup.callback(user.tried, "raykube", "down")
            deploy(user)
        rounds = [[measure(user) for user in users] for _ in range(options.rounds)]
    for column, load in enumerate(LOADS):
        rates = [
            statistics.median(each[column] for each in own) for own in zip(*rounds, strict=True)
        ]
        for profile, rate in zip(options.profiles[1:], rates[1:], strict=True):
            tell(f"{profile}, {load}", "requests/s", rate, rates[0])


if __name__ == "__main__":
    main()
