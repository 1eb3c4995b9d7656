"""Stopping a multi-host cluster when one host may be unreachable."""

from __future__ import annotations

import threading
from dataclasses import dataclass, field, replace
from pathlib import Path
from types import ModuleType
from typing import Any
from unittest import mock

import pytest

from actors import discovery, replica
from actors.errors import HostUnavailable, JoinRefused
from actors.fencing import Term
from actors.hosts import ray as ray_host
from actors.hosts import ray_reservations
from actors.placement import Machine
from actors.seams.hosts import Survey
from cluster import compose
from cluster.lifecycle import intents, shutdown
from cluster.lifecycle.directory import clusters, host_records
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.hosts import host_cleanup
from cluster.lifecycle.intents import Intent, Operation
from cluster.lifecycle.progress import Progress
from cluster.lifecycle.shutdown import FORCED_STOP_S, STOP_S

ONE, TWO = Machine("10.1.0.1", "a", "1", {}), Machine("10.1.0.2", "b", "2", {})
THREE = Machine("10.1.0.3", "c", "3", {})


@pytest.fixture
def cleaned(monkeypatch: pytest.MonkeyPatch) -> list[str]:
    """Record the addresses of the hosts that are asked to clean up. Only ONE is reachable."""
    told: list[str] = []

    def ask(machine: Machine, _function: str, *_arguments: Any) -> None:
        told.append(machine.address)

    monkeypatch.setattr(ray_host, "connect", lambda *_arguments: None)
    monkeypatch.setattr(ray_host, "disconnect", lambda: None)
    monkeypatch.setattr(ray_host, "end_namespace", lambda _cluster: None)
    monkeypatch.setattr(ray_host, "survey", lambda: Survey([ONE]))
    monkeypatch.setattr(ray_host, "ask", ask)
    return told


@pytest.fixture
def cluster() -> compose.ClusterSpec:
    made = clusters.create("one")
    host_records.remember(made.folder, compose.plan(made, [ONE, TWO]), [ONE, TWO], ONE)
    Path(made.path("ray-address")).write_text("10.1.0.1:6379")
    return made


def test_a_cluster_with_an_unreachable_host_keeps_its_directory(
    cluster: compose.ClusterSpec, cleaned: list[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Invariant: If `down` cannot remove something, it reports that and can be run again.

    Implemented in `shutdown.delete`.
    """
    with pytest.raises(LifecycleError, match="b cannot be reached: pods and keys") as refused:
        shutdown.delete(cluster, Progress())
    assert "--force" in refused.value.hint
    assert clusters.names() == ["one"]
    monkeypatch.setattr(ray_host, "survey", lambda: Survey([ONE, TWO]))
    shutdown.delete(cluster, Progress())
    assert cleaned == [TWO.address]
    assert clusters.names() == []


def test_force_removes_a_cluster_despite_an_unreachable_host(
    cluster: compose.ClusterSpec, cleaned: list[str]
) -> None:
    shutdown.delete(cluster, Progress(), force=True)
    assert cleaned == []
    assert clusters.names() == []


def test_a_reclaimed_host_is_skipped_with_a_warning(
    cluster: compose.ClusterSpec,
    cleaned: list[str],
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    monkeypatch.setattr(ray_host, "survey", lambda: Survey([ONE], reclaimed={TWO.pin}))
    messages: list[str] = []
    shutdown.delete(cluster, Progress(lambda event: messages.append(event.text)))
    assert (cleaned, clusters.names()) == ([], [])
    assert f"skipping {TWO.address}" in messages[0]


@pytest.mark.usefixtures("cleaned")
def test_hosts_are_cleaned_up_concurrently(monkeypatch: pytest.MonkeyPatch) -> None:
    hosts = [Machine(f"10.1.0.{number}", "", str(number), {}) for number in range(1, 7)]
    cluster = clusters.create("wide", nodes=len(hosts))
    host_records.remember(cluster.folder, compose.plan(cluster, hosts), hosts, hosts[0])
    Path(cluster.path("ray-address")).write_text("10.1.0.1:6379")
    all_asked = threading.Barrier(len(hosts) - 1, timeout=60)
    monkeypatch.setattr(ray_host, "survey", lambda: Survey(hosts))
    monkeypatch.setattr(ray_host, "ask", lambda *_arguments: all_asked.wait())
    shutdown.delete(cluster, Progress())
    assert clusters.names() == []


@dataclass
class Hosts:
    """Ray's hosts as a test sets them, and the steps of a shutdown on them."""

    survey: Survey = field(default_factory=lambda: Survey([ONE, TWO, THREE]))
    errors: dict[str, Exception] = field(default_factory=dict)
    """The error that a step raises."""
    steps: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    terms: list[Term] = field(default_factory=list)

    def step(self, name: str) -> None:
        self.steps.append(name)
        if name in self.errors:
            raise self.errors[name]

    def ask(self, machine: Machine, function: str, _folder: str, *arguments: Any) -> None:
        self.terms += [each for each in arguments if isinstance(each, Term)]
        self.step(f"{function.rpartition(':')[2]} on {machine.host}")

    def steps_on(self, host: Machine) -> list[str]:
        return [step.split()[0] for step in self.steps if step.endswith(f" on {host.host}")]

    @property
    def progress(self) -> Progress:
        return Progress(lambda event: self.warnings.append(event.text))


@pytest.fixture
def hosts(monkeypatch: pytest.MonkeyPatch) -> Hosts:
    hosts = Hosts()

    def record(module: ModuleType, name: str) -> None:
        def step(*_arguments: object, **_options: object) -> None:
            hosts.step(name)

        step.__name__ = name
        monkeypatch.setattr(module, name, step)

    for name in ("connect", "disconnect", "end_namespace"):
        record(ray_host, name)
    for name in ("halt_pods", "end_pods", "kill_actors"):
        record(host_cleanup, name)
    record(shutdown.control, "call")
    record(shutdown.reexec, "disconnect_from_host")
    record(shutdown.kubeconfig_exports, "remove")
    record(ray_reservations, "release_all")
    monkeypatch.setattr(ray_host, "survey", lambda: hosts.survey)
    monkeypatch.setattr(ray_host, "ask", hosts.ask)
    return hosts


def on_three_hosts(**settings: Any) -> compose.ClusterSpec:
    cluster = replace(clusters.create("one", nodes=3), **{"share_resources": False} | settings)
    machines = [ONE, TWO, THREE]
    host_records.remember(cluster.folder, compose.plan(cluster, machines), machines, ONE)
    Path(cluster.path("ray-address")).write_text("10.1.0.1:6379")
    return cluster


def test_actors_stop_before_their_pods_and_pods_before_their_reservations(hosts: Hosts) -> None:
    hosts.survey = Survey([ONE, TWO], reclaimed={THREE.pin})
    shutdown.delete(on_three_hosts(share_resources=True), Progress())
    assert hosts.steps == [
        "call",
        *("connect", "end_namespace", "remove_cluster on b", "disconnect"),
        *("kill_actors", "end_pods", "disconnect_from_host"),
        *("connect", "release_all", "disconnect"),
        "remove",
    ]


def test_a_stop_keeps_the_data_on_every_host(hosts: Hosts) -> None:
    cluster = on_three_hosts()
    for operation in (Operation.UPGRADE, Operation.ADD_NODES):
        intents.record(cluster.folder, Intent(operation, ""))
    shutdown.stop(cluster, hosts.progress)
    assert hosts.steps_on(TWO) == hosts.steps_on(THREE) == ["halt_pods"]
    assert hosts.steps.count("halt_pods") == 1
    assert "release_all" not in hosts.steps
    assert hosts.warnings == []
    assert [each.operation for each in intents.unfinished(cluster.folder)] == [Operation.ADD_NODES]


@pytest.mark.parametrize("was_serving", [True, False])
def test_a_stop_saves_the_marks_only_of_a_store_that_has_served(was_serving: bool) -> None:
    cluster = clusters.create("one")
    Path(cluster.path("store", "store-0.committed")).write_bytes(b"7")
    states = {"store-0": {"kind": "store", "ready": was_serving}}
    states["node-0"] = {"kind": "node", "ready": not was_serving}
    discovery.publish(cluster.folder, states)
    shutdown.stop(cluster, Progress())
    assert Path(cluster.path("store-0.committed")).exists() == was_serving


def test_no_host_loses_its_files_while_another_is_unreachable(hosts: Hosts) -> None:
    cluster = on_three_hosts()
    hosts.survey = Survey([ONE, TWO])
    with pytest.raises(LifecycleError, match=r"^c cannot be reached"):
        shutdown.delete(cluster, Progress())
    assert hosts.steps_on(TWO) == ["halt_pods"]
    assert intents.find(cluster.folder, Operation.DELETE)
    assert not intents.incomplete_data(cluster.folder)
    shutdown.delete(cluster, hosts.progress, force=True)
    assert hosts.steps_on(TWO) == ["halt_pods", "remove_cluster"]
    assert "c cannot be reached" in hosts.warnings[0]


@pytest.mark.parametrize(
    ("error", "text"),
    [(HostUnavailable("gone"), "b cannot be reached"), (OSError("busy"), "10.1.0.2: busy")],
)
def test_a_cluster_whose_deletion_has_reached_some_hosts_never_starts_again(
    hosts: Hosts, error: Exception, text: str
) -> None:
    cluster = on_three_hosts()
    hosts.errors["remove_cluster on b"] = error
    with pytest.raises(LifecycleError, match=text):
        shutdown.delete(cluster, Progress())
    assert intents.incomplete_data(cluster.folder)
    hosts.survey = Survey([ONE])
    with pytest.raises(LifecycleError):
        shutdown.delete(cluster, Progress())
    assert intents.incomplete_data(cluster.folder)
    hosts.survey = Survey([ONE, TWO, THREE])
    shutdown.delete(cluster, hosts.progress, force=True)
    assert hosts.warnings[0].startswith("b cannot be reached")


def test_a_cluster_whose_files_are_partly_removed_never_starts_again(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    cluster = clusters.create("one")
    monkeypatch.setattr(clusters, "forget", mock.Mock(side_effect=KeyboardInterrupt))
    with pytest.raises(KeyboardInterrupt):
        shutdown.delete(cluster, Progress())
    assert intents.incomplete_data(cluster.folder)


@pytest.mark.parametrize(
    ("step", "error", "text"),
    [
        ("connect", HostUnavailable("no Ray"), "^b, c cannot be reached"),
        ("connect", JoinRefused("wrong token"), "wrong token"),
        ("end_namespace", HostUnavailable("timed out"), "^b, c cannot be reached"),
    ],
)
def test_only_force_deletes_a_cluster_without_its_ray(
    hosts: Hosts, step: str, error: Exception, text: str
) -> None:
    cluster = on_three_hosts()
    hosts.errors[step] = error
    for operation in (shutdown.stop, shutdown.delete):
        with pytest.raises(LifecycleError, match=text):
            operation(cluster, Progress())
    shutdown.delete(cluster, Progress(), force=True)
    assert clusters.names() == []


def test_a_cluster_stays_while_its_local_pods_may_run(hosts: Hosts) -> None:
    hosts.errors["end_pods"] = OSError("pods of node-0 may still run")
    with pytest.raises(LifecycleError, match="may still run"):
        shutdown.delete(on_three_hosts(), Progress(), force=True)
    assert clusters.names() == ["one"]


def test_the_pods_of_lost_hosts_with_a_shared_home_are_cleaned_up_here(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    hosts.survey = Survey([ONE, TWO])
    monkeypatch.setattr(shutdown.shared_home, "is_idle", lambda _cluster: True)
    shutdown.delete(on_three_hosts(), Progress())
    assert hosts.steps.count("end_pods") == 2


def test_a_host_that_the_autoscaler_has_removed_is_skipped(hosts: Hosts) -> None:
    hosts.survey = Survey([ONE, TWO])
    shutdown.delete(on_three_hosts(ray_autoscaling=True), hosts.progress)
    assert hosts.steps_on(TWO) == ["remove_cluster"]
    assert hosts.warnings[0].startswith(f"skipping {THREE.address} ")


@pytest.mark.parametrize(
    ("each_machine", "first_step"), [(False, "remove_nodes"), (True, "halt_pods")]
)
def test_a_stop_removes_added_nodes_unless_their_hosts_belong_to_the_cluster(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch, each_machine: bool, first_step: str
) -> None:
    added = host_records.HostRecord(TWO, ("node-9",), here=False)
    monkeypatch.setattr(host_records, "of_added", lambda _folder: [added])
    shutdown.stop(replace(on_three_hosts(), each_machine=each_machine), Progress())
    assert hosts.steps_on(TWO) == [first_step, "halt_pods"]


def test_a_former_supervisors_host_is_demoted_so_that_it_removes_its_copy(hosts: Hosts) -> None:
    cluster = replace(on_three_hosts(), home=ONE.pin)
    term = replica.begin_term(cluster.folder, ONE.pin)
    shutdown.delete(cluster, Progress())
    assert hosts.steps_on(TWO) == ["demote", "remove_cluster"]
    assert set(hosts.terms) == {Term(term.number + 1, ONE.pin)}


@pytest.mark.parametrize("is_external", [False, True])
def test_local_pods_stop_although_the_list_of_hosts_is_damaged(
    hosts: Hosts, is_external: bool
) -> None:
    cluster = clusters.create("one")
    Path(cluster.path("nodes", "node-0")).mkdir(parents=True)
    Path(cluster.path("machines.json")).write_text("{")
    if is_external:
        Path(cluster.path("ray-address")).write_text("10.1.0.1:6379")
    shutdown.stop(cluster, hosts.progress)
    assert "halt_pods" in hosts.steps
    assert "machines.json is damaged" in hosts.warnings[0]
    assert ("other hosts are unknown" in hosts.warnings[-1]) == is_external


def test_a_private_ray_head_stops_with_its_cluster(monkeypatch: pytest.MonkeyPatch) -> None:
    stopped: list[str] = []
    monkeypatch.setattr(shutdown.ray_head, "find", lambda _folder: "the head")
    monkeypatch.setattr(shutdown.ray_head, "end", stopped.append)
    shutdown.stop(clusters.create("one"), Progress())
    assert stopped == ["the head"]


def test_only_force_ends_a_cluster_that_another_host_runs_from_this_directory(
    hosts: Hosts, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = replace(on_three_hosts(), home=TWO.pin)
    monkeypatch.setattr(shutdown.state, "runs_elsewhere", lambda _folder: True)
    with pytest.raises(LifecycleError, match=f"runs on {TWO.address}"):
        shutdown.delete(cluster, Progress())
    assert hosts.steps == []
    shutdown.delete(cluster, Progress(), force=True)


def test_a_running_deletion_is_not_taken_for_an_interrupted_one(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def end_pods(folder: str, _nodes: object) -> None:
        was_active.append(intents.is_active(folder, Operation.DELETE))

    was_active: list[bool] = []
    monkeypatch.setattr(host_cleanup, "end_pods", end_pods)
    shutdown.delete(clusters.create("one"), Progress())
    assert was_active == [True]


def test_no_host_is_demoted_if_the_cluster_has_no_term(hosts: Hosts) -> None:
    shutdown.delete(replace(on_three_hosts(), home=ONE.pin), Progress())
    assert hosts.steps_on(TWO) == ["remove_cluster"]


@pytest.mark.parametrize(
    ("force", "lost_daemon", "timeout_s"),
    [(False, "", STOP_S), (True, "", FORCED_STOP_S), (False, "raylet", FORCED_STOP_S)],
)
def test_actors_get_less_time_with_force_or_without_rays_daemons(
    monkeypatch: pytest.MonkeyPatch, force: bool, lost_daemon: str, timeout_s: float
) -> None:
    monkeypatch.setattr(shutdown.control, "call", call := mock.Mock())
    monkeypatch.setattr(shutdown.ray_head, "lost_daemon", lambda _folder: lost_daemon)
    shutdown.stop(clusters.create("one"), Progress(), force=force)
    assert call.call_args.kwargs == {"timeout_s": timeout_s}


@pytest.mark.usefixtures("hosts")
@pytest.mark.parametrize(
    ("force", "limit_s"), [(False, shutdown.ELSEWHERE_S), (True, shutdown.FORCED_ELSEWHERE_S)]
)
def test_other_hosts_get_less_time_with_force(
    monkeypatch: pytest.MonkeyPatch, force: bool, limit_s: float
) -> None:
    monkeypatch.setattr(shutdown.timeouts, "within", within := mock.Mock(return_value=[]))
    shutdown.stop(on_three_hosts(), Progress(), force=force)
    assert within.call_args.args[0] == limit_s
