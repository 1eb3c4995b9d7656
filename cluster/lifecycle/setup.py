"""The last steps of a start, which need the cluster's API server."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from actors import control
from actors.control import messages
from cluster.compose import ClusterSpec
from cluster.compose.adding import EXPERIMENT_CONTROLLER, experiment_controller
from cluster.compose.node_options import Label, Taint
from cluster.lifecycle import rolling_restart
from cluster.lifecycle.deadline import Deadline
from cluster.lifecycle.progress import Progress


@dataclass(frozen=True)
class Setup:
    """The options of a start that are not part of the cluster's spec."""

    kubeconfig: str = ""
    """The absolute path of the user's kubeconfig; "" for the former or the default file."""
    labels: tuple[Label, ...] = ()
    taints: tuple[Taint, ...] = ()
    announce_registry: bool = False
    chaos: bool = False
    simulated_nodes: int = 0
    unregister_metrics: bool = False

    @classmethod
    def from_dict(cls, saved: Mapping[str, Any]) -> Setup:
        labels = tuple(Label(**each) for each in saved.get("labels", ()))
        taints = tuple(Taint(**each) for each in saved.get("taints", ()))
        return replace(cls(**saved), labels=labels, taints=taints)

    def over(self, earlier: Setup) -> Setup:
        """Return these options, completed by those of an interrupted start."""
        return replace(earlier, **{name: value for name, value in vars(self).items() if value})

    @property
    def needs_api(self) -> bool:
        return self != Setup(self.kubeconfig)


def apply(cluster: ClusterSpec, setup: Setup, deadline: Deadline, progress: Progress) -> None:
    """Apply the options to a ready cluster. This is idempotent."""
    # Most starts do not need these slow imports.
    from cluster.kubelet.simulated import registration
    from cluster.kubelet.simulated.nodes import Model
    from cluster.lifecycle.api_client import with_api
    from cluster.lifecycle.nodes import real_nodes, simulated_nodes
    from cluster.metrics.registration import unregister

    real_nodes.configure(cluster, cluster.node_names, setup.labels, setup.taints)
    if setup.announce_registry:
        _announce_registry(cluster)
    if setup.chaos:
        actor = experiment_controller(cluster, allow_commands=False)
        control.call(cluster.folder, messages.Add(actor))
        rolling_restart.wait_for(cluster, EXPERIMENT_CONTROLLER, deadline)
    if setup.simulated_nodes:
        count = max(0, setup.simulated_nodes - len(with_api(cluster, registration.simulated)))
        model = Model(tainted=simulated_nodes.is_tainted(cluster))
        simulated_nodes.add(cluster, count, model, "sim", simulated_nodes.WAIT_S, progress)
    for name in with_api(cluster, unregister) if setup.unregister_metrics else ():
        progress.say(f"Kept the {name}, because it was changed by another client.")


def _announce_registry(cluster: ClusterSpec) -> None:
    """Write the ConfigMap that lets tools such as Tilt discover the local registry (KEP-1755)."""
    from cluster.lifecycle.api_client import with_api

    name, namespace = "local-registry-hosting", "kube-public"
    config_map = {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name, "namespace": namespace},
        "data": {"localRegistryHosting.v1": f'host: "localhost:{cluster.local_registry}"\n'},
    }
    with_api(
        cluster,
        lambda api: api.patch("configmaps", name, config_map, namespace, kind="apply", force=True),
    )
