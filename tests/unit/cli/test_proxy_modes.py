"""`raykube up --proxy-mode`: what a new cluster gets, and what an old one keeps."""

from __future__ import annotations

from dataclasses import replace

import pytest

from cluster.cli.creation import proxy_modes
from cluster.cli.errors import CommandError
from cluster.compose import ClusterSpec
from cluster.kubelet.network.node_network import NodeNetwork
from cluster.proxy.modes import iptables, nftables

OLD = ClusterSpec("one", "/var/lib/one", 16, pod_networks=True)


@pytest.mark.parametrize(
    ("option", "runtime", "pod_networks", "missing", "mode"),
    [
        ("auto", "process", True, "", "nftables"),
        ("auto", "process", True, "install nftables", "userspace"),
        ("auto", "process", False, "", "userspace"),
        ("auto", "cri", True, "", "userspace"),
        ("nftables", "cri", True, "", "nftables"),
        ("userspace", "process", True, "", "userspace"),
        ("iptables", "process", True, "install nftables", "iptables"),
    ],
)
def test_a_kernel_mode_is_chosen_when_available(
    monkeypatch: pytest.MonkeyPatch,
    option: str,
    runtime: str,
    pod_networks: bool,
    missing: str,
    mode: str,
) -> None:
    monkeypatch.setattr(nftables, "why_not", lambda: missing)
    monkeypatch.setattr(iptables, "why_not", lambda: "")
    assert proxy_modes.wanted(option, runtime, pod_networks=pod_networks) == mode


def test_an_unavailable_mode_is_rejected_with_the_reason(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "/nowhere")
    for mode in ("nftables", "iptables"):
        with pytest.raises(CommandError, match=f"install {mode}"):
            proxy_modes.wanted(mode, "process", pod_networks=True)
        with pytest.raises(CommandError, match="no networks of their own"):
            proxy_modes.checked(replace(OLD, proxy_mode=mode, pod_networks=False))


def test_a_kernel_without_ipvs_is_rejected_with_a_remedy(monkeypatch: pytest.MonkeyPatch) -> None:
    def missing() -> None:
        raise OSError("no such family")

    pyroute2 = pytest.importorskip("pyroute2")
    monkeypatch.setattr(iptables, "why_not", lambda: "")
    monkeypatch.setattr(pyroute2, "IPVS", missing)
    with pytest.raises(CommandError, match=r"no proxy mode ipvs: .*`modprobe ip_vs`"):
        proxy_modes.wanted("ipvs", "process", pod_networks=True)


def test_virtual_servers_belong_to_the_first_node_of_a_host() -> None:
    cluster = replace(OLD, proxy_mode="ipvs")
    for is_first, balanced in ((True, "10.16.0.0/16"), (False, "")):
        told = cluster.kubelet_network(tables=["some"], is_first=is_first)["network"]
        assert NodeNetwork(cluster.pod_range(0), **told).balanced == balanced


def test_a_cluster_from_an_older_release_keeps_userspace_mode() -> None:
    assert OLD.proxy_mode == "userspace"
    assert OLD.tables(0) == {}
    assert replace(OLD, proxy_mode="nftables").tables(1) == {
        "services": "raykube-one-10.16.2.0-24",
        "policies": "raykube-one-10.16.2.0-24-policies",
    }
