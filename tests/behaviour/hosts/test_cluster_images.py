"""Images belong to the whole cluster, on every kind of host."""

from __future__ import annotations

import json
import re

import image_archives
import pytest
from patience import eventually, seconds
from profile_hosts import login, profile_hosts
from ray_machines import Machine, ready_nodes

from cluster.lab.harness.hosts import Hosts

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(900),
    pytest.mark.needs("host-profiles"),
]
LOADED = "registry.test/mine:1"


def up(user: Machine, nodes: str) -> None:
    small = ("--members=1", "--no-metrics", "--no-ingress", f"--wait={seconds(120):.0f}s")
    user.raykube("up", "--ray-address=auto", f"--nodes={nodes}", *small)


def load(hosts: Hosts, number: int) -> None:
    archive = image_archives.busybox(hosts.shared / "mine.tar", LOADED)
    loaded = login(hosts, number).tried("raykube", "images", "load", str(archive))
    assert (loaded.stdout, "warning" in loaded.stderr) == (f"loaded {LOADED}\n", False), loaded


def run_on_all_nodes(hosts: Hosts, image: str, policy: str, count: int, check: str) -> None:
    user = login(hosts)
    container = {
        "name": "main",
        "image": image,
        "imagePullPolicy": policy,
        "command": check.split(),
    }
    pods = [
        {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": f"{node}-{index}"},
            "spec": {"nodeName": node, "restartPolicy": "Never", "containers": [container]},
        }
        for node in ready_nodes(user)
        for index in range(count)
    ]
    (hosts.shared / "pods.json").write_text("\n".join(map(json.dumps, pods)))
    user.kubectl("create", "-f", str(hosts.shared / "pods.json"))
    eventually(
        lambda: user.kubectl("get", "pods").count("Completed") == len(pods),
        lambda: user.kubectl("get", "events", "--field-selector=type=Warning"),
        60,
    )
    user.kubectl("delete", "pods", "--all")


@pytest.mark.parametrize("profile", ["firewall", "user", "restricted"])
def test_three_hosts_share_loaded_and_pulled_images(profile: str) -> None:
    with profile_hosts(profile, 3, off=1) as hosts:
        user = login(hosts)
        up(user, "auto")
        load(hosts, 2)
        hosts.power_on(3)
        eventually(lambda: len(ready_nodes(user)) == 3, usual_s=120)
        run_on_all_nodes(hosts, LOADED, "Never", 1, "grep -q ^guest: /etc/passwd")
        user.raykube("images", "remove", LOADED)
        layers = ("ls", f"{hosts.home}/.raykube/default/images/layers")
        eventually(
            lambda: not any(user.run(*layers, number=each) for each in hosts.numbers), usual_s=60
        )

        # This is the default policy of the tag `latest`.
        run_on_all_nodes(hosts, "redis:7-alpine", "Always", 10, "test -e /etc/image-name")
        requests = re.findall(r'"(\w+) /v2/\S+/(\w+)/', (hosts.shared / "registry/log").read_text())
        assert requests.count(("HEAD", "manifests")) >= 30
        assert 1 <= requests.count(("GET", "manifests")) <= 3
        print({each: requests.count(each) for each in set(requests)})
        user.raykube("down")


def test_an_image_is_loaded_on_a_host_without_a_node() -> None:
    with profile_hosts("firewall", 2, registry=False) as hosts:
        user = login(hosts)
        up(user, "2")
        selector = (
            r"-o=jsonpath={range .items[*]}{.status.addresses[0].address} {.metadata.name} {end}"
        )
        words = user.kubectl("get", "nodes", selector).split()
        user.raykube("nodes", "remove", words[words.index(hosts.address(1)) + 1])
        load(hosts, 1)
        run_on_all_nodes(hosts, LOADED, "Never", 1, "grep -q ^guest: /etc/passwd")
        user.raykube("down")
