"""The interface of the first release (commit 1390259, in `first_release.json`) still exists.

`test_controllers_program` runs its example controller, `test_scheduler_configured` runs a scheduler
plugin in its style, and `test_start_stop` opens its cluster directory.
"""

from __future__ import annotations

import inspect
import json
import pkgutil
from pathlib import Path

import click
import pytest

from cluster import client
from cluster.cli.main import cli

OFFERED = json.loads(Path(__file__).with_name("first_release.json").read_text())


@pytest.mark.parametrize("words", OFFERED["commands"])
def test_a_command_takes_all_options_that_it_had(words: str) -> None:
    command: click.Command = cli
    for word in words.split():
        assert isinstance(command, click.Group)
        command = command.commands[word]
    known = {name for option in command.params for name in option.opts}
    assert known.issuperset(OFFERED["commands"][words])


@pytest.mark.parametrize("name", OFFERED["client"])
def test_a_function_of_the_client_takes_its_arguments_in_the_order_that_they_had(name: str) -> None:
    kind, _, function = name.partition(".")
    found = inspect.getattr_static(getattr(client, kind), function)
    if isinstance(found, property):
        return
    known = list(inspect.signature(getattr(found, "__func__", found)).parameters)
    before = OFFERED["client"][name]
    assert [each for each in known if each in before] == before


@pytest.mark.parametrize(
    "name",
    [
        "actors.hosts.ray_process:Place",  # Running actors return it in a pickle.
        "actors.hosts.ray:ActorShell",
        "actors.hosts.ray:Plan",
        "actors.hosts.ray:SupervisorShell",
        "actors.hosts.ray:_call_by_name",
        "actors.ports:reserve",
        "cluster.cli.lifecycle.host_cleanup:remove_cluster",
        "cluster.compose.standby:Standby",
        "cluster.apiserver.server:ApiServer",
        "cluster.cli.leaving:elsewhere",
        "cluster.cloud.manager:CloudControllerManager",
        "cluster.cloud.providers.aws.csi_controller:EbsController",
        "cluster.cloud.providers.aws.csi_node:EbsNode",
        "cluster.cloud.providers.local",
        "cluster.controllers.manager:ControllerManager",
        "cluster.dns.server:DnsServer",
        "cluster.ingress.server:IngressProxy",
        "cluster.kubelet.kubelet:Kubelet",
        "cluster.kubelet.network.overlay:Overlay",
        "cluster.kubelet.simulated.fleet:Fleet",
        "cluster.metrics.server:MetricsServer",
        "cluster.proxy.policies.server:NetworkPolicies",
        "cluster.proxy.server:Proxy",
        "cluster.scheduler.scheduler:Scheduler",
        "raftstore.gateway.server:Gateway",
        "raftstore.member:Member",
    ],
)
def test_names_in_the_actor_specs_and_running_processes_of_old_clusters_resolve(name: str) -> None:
    assert pkgutil.resolve_name(name) is not None
