"""A pod that asks for isolation runs only on nodes that report it."""

from __future__ import annotations

import pytest

from cluster.handle import isolation, pod_specs
from cluster.kubelet.pods import admission
from cluster.machinery.declared_features import OFFLINE_PODS, OWN


def node(name: str, *features: str):
    conditions = [{"type": "Ready", "status": "True"}]
    status = {"conditions": conditions, "declaredFeatures": [*OWN, *features]}
    return {"metadata": {"name": name}, "spec": {}, "status": status}


def pod(network=True, container=None, **spec):
    manifest = pod_specs.pod({}, {"name": "main", **(container or {})}, spec)
    pod_specs.set_network(manifest, network)
    return manifest


NODES = [node("old"), node("new", OFFLINE_PODS)]


def test_a_kubelet_that_would_ignore_the_request_rejects_the_pod() -> None:
    restricted = isolation.exclude_nodes(pod(network=False), {}, NODES)
    old, new = (admission.refusal(restricted, each, {"pods": 1}, {}, ()) for each in NODES)
    assert (old[0], new) == ("NodeAffinity", None)


@pytest.mark.parametrize(
    ("manifest", "feature"),
    [
        (pod(network=False, nodeName="old"), "network=False"),
        (pod(hostUsers=False), "hostUsers"),
        (pod(container={"volumeMounts": [{"readOnly": True}]}), "read-only"),
        (pod(container={"securityContext": {"readOnlyRootFilesystem": True}}), "read-only"),
    ],
)
def test_a_request_that_no_node_supports_is_refused(manifest, feature: str) -> None:
    with pytest.raises(RuntimeError, match=f"old does not support {feature}"):
        isolation.exclude_nodes(manifest, {}, NODES)


@pytest.mark.parametrize(
    "options",
    [
        {"network": "none"},
        {"hostNetwork": True},
        {"container": {"securityContext": {"privileged": True}}},
        {"container": {"readinessProbe": {"tcpSocket": {"port": 80}}}},
    ],
)
def test_options_that_contradict_an_offline_pod_are_refused(options) -> None:
    with pytest.raises((TypeError, ValueError), match="network"):
        pod(**{"network": False} | options)
