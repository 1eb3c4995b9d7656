"""An ordinary user shares volumes in every mode, and between hosts."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import image_archives
import pytest
from patience import eventually, seconds, timeout
from profile_hosts import login, profile_hosts
from ray_machines import Machine, ready_nodes
from volume_cluster import claim, of_claim, user

from cluster.lab.harness.hosts import Hosts
from cluster.machinery import shared_volumes

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.more,
    pytest.mark.timeout(1200),
    pytest.mark.needs("host-profiles", "busybox"),
]
IMAGE = "registry.test/box:1"


class Session:
    def __init__(self, hosts: Hosts, *options: str) -> None:
        self.hosts = hosts
        self.user: Machine = login(hosts)
        small = ("--members=1", "--no-metrics", "--no-ingress", "--host-files=never")
        self.user.raykube("up", *small, *options, f"--wait={seconds(120):.0f}s")
        archive = image_archives.busybox(hosts.shared / "box.tar", IMAGE)
        self.user.raykube("images", "load", str(archive))

    def create(self, *objects: dict[str, Any]) -> None:
        path = self.hosts.shared / "objects.json"
        path.write_text("\n".join(map(json.dumps, objects)))
        self.user.kubectl("create", "--validate=ignore", "-f", str(path))

    def create_class(self, name: str, directory: str, **fields: str) -> None:
        """Create a directory on every host, and a StorageClass that names the directory."""
        for number in self.hosts.numbers:
            login(self.hosts, number).run("mkdir", "-p", directory)
        storage_class = {
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            "metadata": {"name": name},
            "provisioner": shared_volumes.PROVISIONER,
            "parameters": {"directory": directory},
        }
        self.create(storage_class | fields)

    def print_state(self) -> None:
        print(self.user.kubectl("get", "events,pods,pv", "-A"))

    def start_pod(self, node: str, claim_name: str, script: str) -> str:
        """Start a pod whose files belong to a subordinate ID, if the user has any."""
        name = f"{claim_name}-on-{node}"
        container = {"image": IMAGE, "securityContext": {"runAsUser": 999}}
        placement = {"nodeSelector": {"kubernetes.io/hostname": node}}
        self.create(
            user(name, script, volume=of_claim(claim_name), container=container, **placement)
        )
        return name

    def run_pod(self, node: str, claim_name: str, script: str) -> str:
        name = self.start_pod(node, claim_name, script)
        self.user.kubectl(
            "wait", "pod", name, "--for=jsonpath={.status.phase}=Succeeded", timeout()
        )
        output = self.user.kubectl("logs", name)
        self.user.kubectl("delete", "pod", name)
        return output

    def check_sharing(self, claim_name: str, writer: str, reader: str, **spec: str) -> None:
        self.create(claim(claim_name, accessModes=["ReadWriteMany"], **spec))
        self.run_pod(writer, claim_name, "mkdir -m 700 /data/own; echo hello >/data/own/file")
        assert self.run_pod(reader, claim_name, "cat /data/own/file") == "hello\n"

    def check_concurrent_writers(self, claim_name: str, first: str, second: str) -> None:
        """Run two pods, neither of which can finish unless the other is running."""
        wait = "until [ -e /data/{} ]; do sleep 0.2; done".format
        name = self.start_pod(first, claim_name, f"touch /data/1; {wait(2)}; touch /data/3")
        self.run_pod(second, claim_name, f"{wait(1)}; touch /data/2; {wait(3)}")
        self.user.kubectl("delete", "pod", name)

    def delete_claim(self, claim_name: str) -> None:
        volume = self.user.kubectl("get", "pvc", claim_name, "-o=jsonpath={.spec.volumeName}")
        self.user.kubectl("delete", "pvc", claim_name)
        eventually(lambda: volume not in self.user.kubectl("get", "pv"))


@contextmanager
def session_on(hosts: Hosts, *options: str) -> Iterator[Session]:
    session = Session(hosts, *options)
    try:
        yield session
    except BaseException:
        session.print_state()
        raise


@pytest.mark.parametrize("profile", ["user", "user-single-id", "restricted"])
def test_the_nodes_of_a_host_share_a_claim_of_the_default_class(profile: str) -> None:
    with (
        profile_hosts(profile, 1, ray=False, registry=False) as hosts,
        session_on(hosts, "--nodes=2") as session,
    ):
        directory = f"{hosts.home}/.raykube/default/shared-volumes"
        session.check_sharing("deleted", "node-1", "node-0")
        session.delete_claim("deleted")
        assert session.user.run("ls", "-A", directory) == ".raykube-id\n"
        session.check_sharing("left", "node-0", "node-1")
        session.user.raykube("down")
        session.user.run("test", "!", "-e", directory)


@pytest.fixture(scope="module")
def slurm() -> Iterator[Session]:
    """Yield a cluster on two hosts. Tests with hosts of their own must come earlier."""
    with (
        profile_hosts("slurm", 2, registry=False) as hosts,
        session_on(hosts, "--ray-address=auto", "--nodes=auto") as session,
    ):
        eventually(lambda: len(ready_nodes(session.user)) == 2)
        yield session


@pytest.fixture
def session(slurm: Session) -> Iterator[Session]:
    yield slurm
    slurm.print_state()  # pytest shows this output only if the test has failed.


def test_hosts_with_one_home_share_a_claim_of_the_default_class(session: Session) -> None:
    first, second = sorted(ready_nodes(session.user))
    session.check_sharing("home", first, second)


def test_hosts_share_a_named_directory(session: Session) -> None:
    first, second = sorted(ready_nodes(session.user))
    directory = f"{session.hosts.shared}/volumes"
    session.create_class("shared", directory)
    session.check_sharing("shared", second, first, storageClassName="shared")
    session.check_concurrent_writers("shared", first, second)
    session.delete_claim("shared")
    assert session.user.run("ls", "-A", directory) == ".raykube-id\n"


def test_a_local_directory_is_refused_on_the_second_host(session: Session) -> None:
    first, second = sorted(ready_nodes(session.user))
    directory = "/tmp/volumes"
    # The first pod's host must be the one that gets the volume.
    session.create_class("unshared", directory, volumeBindingMode="WaitForFirstConsumer")
    session.create(claim("local", accessModes=["ReadWriteMany"], storageClassName="unshared"))
    session.run_pod(first, "local", "touch /data/file")
    refused = session.start_pod(second, "local", "true")
    remedy = "mount the same file system there"
    eventually(lambda: remedy in session.user.kubectl("get", "events"))
    phase = session.user.kubectl("get", "pod", refused, "-o=jsonpath={.status.phase}")
    assert phase == "Pending"
    hosts = session.hosts
    listings = [login(hosts, number).run("ls", "-A", directory) for number in hosts.numbers]
    assert listings.count("") == 1, "only the first pod's host may have files"
