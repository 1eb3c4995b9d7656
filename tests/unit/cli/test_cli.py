"""The command's building blocks: directories, networks, kubeconfig files and error hints."""

import importlib
import os
import subprocess
import sys
import threading
from dataclasses import replace

import pytest
from patience import seconds

from actors.hosts import ray_head
from actors.placement import Machine
from cluster import compose
from cluster.cli import options
from cluster.cli.errors import EXISTS, INTERRUPTED, NO_CLUSTER, USAGE
from cluster.lifecycle import startup
from cluster.lifecycle.deadline import Deadline
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import LifecycleError
from cluster.pki import Authority

LAPTOP = Machine("127.0.0.2", "local", "0" * 8, {"CPU": 2.0})


def raykube(*arguments: str) -> subprocess.CompletedProcess[str]:
    command = [sys.executable, "-c", "from cluster.cli.main import main; main()", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=seconds())


def test_two_clusters_get_two_networks():
    first, second = clusters.create("one"), clusters.create("two")
    assert first.network != second.network
    assert clusters.names() == ["one", "two"]
    assert clusters.load("one") == first


def test_clusters_of_two_homes_that_start_at_once_get_two_networks(tmp_path, monkeypatch):
    first = clusters.create("one")
    monkeypatch.setenv("RAYKUBE_HOME", str(tmp_path / "another"))
    assert clusters.create("one").network != first.network


def test_a_name_can_be_taken_only_once_until_it_is_free_again():
    clusters.create("one")
    with pytest.raises(LifecycleError, match="exists already") as refused:
        clusters.create("one")
    assert refused.value.code == EXISTS
    assert "raykube stop --name one" in refused.value.hint


@pytest.mark.parametrize("name", ["", "Big", "a/b", "-a", "a" * 40, "..", "a_b"])
def test_a_bad_name_is_a_usage_error_and_creates_no_directory(name, home):
    with pytest.raises(LifecycleError) as refused:
        clusters.create(name)
    assert refused.value.code == USAGE
    assert not home.exists()


def test_removing_the_last_cluster_removes_the_home_directory(home):
    clusters.create("one")
    clusters.create("two")
    clusters.forget("one")
    assert clusters.names() == ["two"]
    clusters.forget("two")
    assert not home.exists()


def test_an_unknown_cluster_names_the_known_ones():
    clusters.create("here")
    with pytest.raises(LifecycleError) as refused:
        clusters.load("gone")
    assert refused.value.code == NO_CLUSTER
    assert refused.value.hint == "existing clusters: here"


def test_a_plan_has_every_actor_with_its_own_address_and_files():
    cluster = compose.ClusterSpec("one", "/var/lib/one", 16, members=3, api_servers=2, nodes=3)
    plan = compose.plan(cluster, [LAPTOP])
    assert [actor.name for actor in plan.actors] == [
        "store-0", "store-1", "store-2", "api-server-0", "api-server-1",
        "controller-manager-0", "controller-manager-1", "scheduler-0", "scheduler-1",
        "node-0", "node-1", "node-2",
    ]  # fmt: skip
    assert plan.layout.api_urls == ["https://127.16.0.30:6443", "https://127.16.0.31:6443"]
    assert plan.url(cluster) == "https://127.16.0.29:6443"  # where both listen, too
    for actor in plan.actors:
        paths = {path for path, _ in actor.files}
        for component in actor.components:
            for tls in (component.config.get("tls"), component.config.get("client")):
                if tls:
                    assert {tls["ca"], tls["cert"], tls["key"]} <= paths


def test_ray_resources_of_a_host_are_extended_resources_of_its_first_node():
    has = {"CPU": 8.0, "GPU": 4.0, "memory": 1e9, "node:10.0.0.1": 1.0, "half": 0.5, "TPU-v4": 2.0}
    machine = Machine("10.0.0.1", "a", "1", has)
    cluster = compose.ClusterSpec("one", "/var/lib/one", 16, nodes=2)
    nodes = [a for a in compose.plan(cluster, [machine]).actors if a.kind == "node"]
    capacities = [actor.components[0].config["capacity"] for actor in nodes]
    assert capacities == [{"ray.io/GPU": "4", "ray.io/TPU-v4": "2"}, {}]


def test_members_on_one_host_address_have_distinct_ports():
    cluster = compose.ClusterSpec("one", "/var/lib/one", 16, members=3)
    two = [Machine("10.0.0.1", "a", "1", {}), Machine("10.0.0.2", "b", "2", {})]
    members = [a for a in compose.plan(cluster, two).actors if a.kind == "store"]
    addresses = [actor.components[0].config["client_address"] for actor in members]
    assert sorted(addresses) == ["10.0.0.1:2379", "10.0.0.1:2389", "10.0.0.2:2379"]


def test_groups_of_controllers_have_managers_and_a_lease_of_their_own():
    cluster = compose.ClusterSpec(
        "one", "/var/lib/one", 16, controller_groups=["job,cronjob", "namespace"]
    )
    alone = [Machine("127.0.0.1", "a", "", {})]
    managers = [a for a in compose.plan(cluster, alone).actors if a.kind == "controller-manager"]
    configs = [actor.components[0].config for actor in managers]
    assert [config.get("group", "") for config in configs] == ["", "", "1", "1", "2", "2"]
    assert {"*", "-job", "-cronjob", "-namespace"} <= set(configs[0]["controllers"])
    assert configs[2]["controllers"] == ["job", "cronjob"]
    assert configs[5]["controllers"] == ["namespace"]


def test_controllers_that_are_left_out_run_in_no_manager():
    from cluster.controllers.manager import CONTROLLERS, chosen

    cluster = compose.ClusterSpec("one", "/var/lib/one", 16, controllers="*,-job,-token-cleaner")
    actors = compose.plan(cluster, [Machine("127.0.0.1", "a", "", {})]).actors
    config = next(a for a in actors if a.kind == "controller-manager").components[0].config
    run = {controller.name for controller in chosen(config["controllers"])}
    assert {kind.name for kind in CONTROLLERS} - run == {"job", "token-cleaner"}


def test_certificates_carry_users_groups_and_names():
    from cryptography import x509

    authority = Authority.create("test-ca")
    certificate = x509.load_pem_x509_certificate(
        authority.issue("system:node:a", ["system:nodes"], names=["127.16.1.1", "a"]).certificate
    )
    assert certificate.subject.rfc4514_string() == "CN=system:node:a,O=system:nodes"
    names = certificate.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    assert names.get_values_for_type(x509.DNSName) == ["a"]
    certificate.verify_directly_issued_by(
        x509.load_pem_x509_certificate(authority.pair.certificate)
    )


def test_unready_components_are_named_with_the_reason(tmp_path):
    from actors import discovery

    picture = {"store-0": {"ready": True}, "node-0": {"ready": False, "detail": "no lease yet"}}
    discovery.publish(str(tmp_path), picture)
    lines = startup.unready(discovery.read(str(tmp_path)), ["store-0", "node-0", "node-1"])
    assert lines == ["  node-0: no lease yet", "  node-1: unknown"]


def test_commands_on_an_unknown_cluster_exit_with_code_3():
    for verb in (["down"], ["status"], ["kubeconfig"], ["logs", "store-0"], ["kill", "store-0"]):
        done = raykube(*verb)
        assert done.returncode == NO_CLUSTER, verb
        assert "no cluster named default" in done.stderr
        assert "raykube up" in done.stderr


def test_help_imports_nothing_heavy():
    code = (
        "import sys\nfrom cluster.cli.main import cli\n"
        "try:\n cli(['up', '--help'])\nexcept SystemExit: pass\n"
        "heavy = {'ray', 'asyncio', 'cryptography', 'numpy', 'yaml'} & set(sys.modules)\n"
        "sys.exit(f'imported {heavy}' if heavy else 0)"
    )
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "--ray-address" in done.stdout


@pytest.mark.parametrize(
    ("text", "expected"), [("90", 90), ("1m30s", 90), ("3h", 10800), ("1h1m1.5s", 3661.5)]
)
def test_durations_have_hours_minutes_and_seconds(text, expected):
    assert options.Seconds().convert(text, None, None) == expected


def test_a_bad_duration_is_a_usage_error():
    done = raykube("up", "--wait", "soon")
    assert done.returncode == USAGE
    assert "is not a duration" in done.stderr
    assert not os.path.exists(os.environ["RAYKUBE_HOME"])


def test_ray_is_imported_with_the_token_of_the_new_head_in_its_environment(monkeypatch):
    """Ray reads its environment once, on import. Without the token it cannot authenticate."""
    seen = []
    cluster = clusters.create("one")
    for name in ray_head.client_environment(cluster.folder):
        monkeypatch.setenv(name, "")
    imported = threading.Event()

    def note(name):
        seen.append((name, os.environ["RAY_AUTH_MODE"], os.environ["RAY_AUTH_TOKEN_PATH"]))
        imported.set()

    monkeypatch.setattr(importlib, "import_module", note)
    monkeypatch.setattr(ray_head, "start", lambda *_arguments, **_options: imported.wait(60))
    startup._start_head(cluster, Deadline(60.0))
    assert seen == [("ray", "token", f"{cluster.folder}/ray-token")]


@pytest.mark.parametrize(
    "machines",
    [
        [LAPTOP],
        [Machine(f"10.1.0.{n}", host, str(n), {}) for n, host in enumerate(("", "b"), 1)],
    ],
)
def test_a_fleet_added_later_equals_one_planned_at_creation(machines):
    wanted = clusters.create("one", fleets=1)
    planned = compose.plan(wanted, machines)
    picture = {
        server.name: {
            "kind": "api-server",
            "addresses": [f"{server.address}:6443"],
            "host": server.machine.pin,
        }
        for server in planned.layout.api_servers
    }
    cluster = replace(wanted, fleets=0)
    added = compose.fleet(cluster, picture, Authority(planned.authority))
    (first,) = (actor for actor in planned.actors if actor.kind == "fleet")
    assert replace(added, files=()) == replace(first, files=())
    assert [path for path, _ in added.files] == [path for path, _ in first.files]
    with pytest.raises(ValueError, match="no API server"):
        compose.fleet(cluster, {}, Authority(planned.authority))


WAITING = """
import time
from cluster.cli.main import cli, main

@cli.command()
def wait():
    try:
        print("begun", flush=True)
        for _ in range(6000):  # A signal that arrives just before a sleep is handled after it.
            time.sleep(0.1)
    finally:
        print("cleaned up", flush=True)

main()
"""


def test_a_command_that_is_terminated_cleans_up_as_after_ctrl_c():
    command = [sys.executable, "-c", WAITING, "wait"]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout.readline() == "begun\n"
        process.terminate()
        assert process.communicate(timeout=seconds())[0] == "cleaned up\n"
    assert process.returncode == INTERRUPTED
