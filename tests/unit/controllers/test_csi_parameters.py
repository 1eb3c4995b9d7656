"""The logic of the CSI controllers that needs no driver."""

from __future__ import annotations

import os
from pathlib import Path

import pytest

from cluster.controllers.storage import csi_drivers, csi_topology
from cluster.csi import sockets

CLAIM = {"metadata": {"name": "db", "namespace": "prod", "annotations": {"team": "a"}}}


def test_a_class_names_secrets_by_the_claim_and_its_volume() -> None:
    start = "csi.storage.k8s.io/node-stage-secret-"
    marks = csi_drivers.marks_of_claim("pvc-1", CLAIM)

    def named(name: str) -> str:
        parameters = {f"{start}name": name, f"{start}namespace": "${pvc.namespace}"}
        found = csi_drivers.secret_ref(parameters, "node-stage", marks)
        assert found is not None
        assert found["namespace"] == "prod"
        return str(found["name"])

    assert named("${pvc.name}-${pv.name}") == "db-pvc-1"
    assert named("of-${pvc.annotations['team']}") == "of-a"
    with pytest.raises(csi_drivers.InvalidParameters, match="cannot resolve"):
        named("${nobody}")


@pytest.mark.parametrize("namespace", ["", "${pvc.name}", "${pvc.annotations['team']}"])
def test_a_secret_needs_a_namespace_that_tenants_cannot_choose(namespace: str) -> None:
    start = "csi.storage.k8s.io/secret-"
    parameters = {f"{start}name": "key", f"{start}namespace": namespace}
    with pytest.raises(csi_drivers.InvalidParameters):
        csi_drivers.secret_ref(parameters, "node-stage", csi_drivers.marks_of_claim("pv", CLAIM))


def test_a_volume_without_a_selected_node_uses_the_allowed_topologies() -> None:
    zones = {"key": "zone", "values": ["a", "b"]}
    racks = {"key": "rack", "values": ["1"]}
    found = csi_topology.allowed({"allowedTopologies": [{"matchLabelExpressions": [zones, racks]}]})
    ordered = csi_topology.in_turn(found, "pvc-1")
    assert sorted(part["zone"] for part in ordered) == ["a", "b"]
    assert {part["rack"] for part in ordered} == {"1"}
    assert ordered == csi_topology.in_turn(found, "pvc-1")
    assert len({csi_topology.in_turn(found, f"pvc-{n}")[0]["zone"] for n in range(20)}) == 2
    assert csi_topology.allowed({}) == set()


def test_a_restarted_driver_has_a_new_socket_at_the_same_path(tmp_path: Path) -> None:
    socket = tmp_path / "d.sock"
    socket.touch()
    os.utime(socket, (1, 1))
    (tmp_path / "dangling.sock").symlink_to("nowhere")
    (before,) = sockets.listed(str(tmp_path))
    socket.unlink()
    assert sockets.listed(str(tmp_path)) == set()
    socket.touch()
    (after,) = sockets.listed(str(tmp_path))
    assert (after[0], after != before) == (before[0], True)
    assert sockets.listed(str(tmp_path / "none")) == set()
