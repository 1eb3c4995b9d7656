"""`raykube up --config`, in our format and in kind's, and the checks before a start."""

from __future__ import annotations

import dataclasses
import socket
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from cluster.cli import main
from cluster.cli.creation import cluster_file, up
from cluster.cli.creation.kind_file import CONTROL_PLANE
from cluster.cli.creation.up_options import UpOptions
from cluster.cli.errors import EXISTS
from cluster.compose.node_options import Label, Mount, PortMapping, Taint
from cluster.lifecycle.directory import clusters, state
from cluster.lifecycle.errors import LifecycleError

OURS = "apiVersion: raykube.dev/v1alpha1\nkind: Cluster\n"
KINDS = "apiVersion: kind.x-k8s.io/v1alpha4\nkind: Cluster\n"


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("KUBECONFIG", str(tmp_path / "kubeconfig"))
    monkeypatch.setattr(up.startup, "start", lambda *_, **__: pytest.fail("a cluster starts"))
    (tmp_path / "project").mkdir()


def flags(*words: str) -> UpOptions:
    return UpOptions.of(main.up.make_context("up", [*words]))


def read(text: str, *words: str) -> UpOptions:
    Path("project/cluster.yaml").write_text(text)
    return flags(*words, "--config", "project/cluster.yaml")


def test_every_option_is_a_field_of_the_file_and_of_the_typed_object() -> None:
    options = cluster_file.fields(main.up).values()
    assert len(set(options)) == len(main.up.params) - 1
    assert {option.name for option in options} | {"given"} == {
        field.name for field in dataclasses.fields(UpOptions)
    }


def test_a_file_means_the_same_as_the_flags() -> None:
    from_file = read(
        OURS + "name: dev\nmembers: 1\nnodes: auto\ningress: false\netcd: true\nwait: 2m\n"
        "publish: 8080:80\nnodeLabel: {ready: true}\ncontrollerGroup: [job, cronjob]\nfleets:\n"
    )
    words = "--name dev --members 1 --nodes auto --no-ingress --etcd --wait 2m -p 8080:80"
    words += " --node-label ready=true --controller-group job --controller-group cronjob"
    assert from_file == flags(*words.split())


def test_flags_take_precedence() -> None:
    options = read(OURS + "name: file\nnodes: 2\nmembers: 5\n", "--name=flag", "--nodes=4")
    assert (options.name, options.nodes, options.members) == ("flag", 4, 5)


def test_paths_start_from_the_directory_of_the_file(tmp_path: Path) -> None:
    Path("project/kubelet.yaml").touch()
    options = read(OURS + "kubeletConfig: kubelet.yaml\nkubeconfig: out\nmount: [data:/data:ro]\n")
    assert options.kubelet_config == f"{tmp_path}/project/kubelet.yaml"
    assert options.kubeconfig == f"{tmp_path}/project/out"
    assert options.mounts == (Mount(f"{tmp_path}/project/data", "/data", read_only=True),)


def test_the_file_may_come_from_standard_input(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("RAYKUBE_PIPED_CONFIG", "")  # The command may set it.
    monkeypatch.setattr(up, "run", (started := []).append)
    CliRunner().invoke(main.cli, ["create", "cluster", "--config=-"], KINDS + "name: piped\n")
    assert [(each.name, each.nodes, each.members) for each in started] == [("piped", 1, 1)]


def test_a_kind_config_is_translated(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    options = read(
        KINDS
        + """
featureGates: {WatchList: true}
runtimeConfig: {"api/alpha": "false"}
networking: {ipFamily: dual, kubeProxyMode: ipvs, apiServerPort: 7443}
nodes:
- image: kindest/node:v1.30.0
  extraPortMappings: [{containerPort: 53, hostPort: 5353, protocol: udp}]
  kubeadmConfigPatches:
  - "{kind: InitConfiguration, nodeRegistration: {kubeletExtraArgs: {node-labels: 'a=1,b=2'}}}"
- role: worker
  labels: {tier: web}
  extraMounts: [{hostPath: ./data, containerPath: /files, readOnly: true}]
  kubeadmConfigPatches:
  - |
    kind: JoinConfiguration
    nodeRegistration:
      kubeletExtraArgs: [{name: register-with-taints, value: "gpu=yes:NoExecute"}]
"""
    )
    assert (options.nodes, options.api_port, options.proxy_mode) == (2, 7443, "ipvs")
    assert options.cluster_cidr == "10.244.0.0/16,fd00:10:244::/56"
    assert options.feature_gates == ("WatchList=true",)
    assert options.runtime_config == ("api/alpha=false",)
    assert options.published_ports == (PortMapping("0.0.0.0", 5353, 53, "UDP", "node-0"),)
    assert options.mounts == (Mount(f"{tmp_path}/data", "/files", True, "node-1"),)
    assert options.node_labels == (
        Label(CONTROL_PLANE, "", "node-0"),
        Label("a", "1", "node-0"),
        Label("b", "2", "node-0"),
        Label("tier", "web", "node-1"),
    )
    assert options.node_taints == (
        Taint(CONTROL_PLANE, "", "NoSchedule", "node-0"),
        Taint("gpu", "yes", "NoExecute", "node-1"),
    )
    assert "nodes[0].image is ignored" in capsys.readouterr().err


def test_a_single_node_kind_config_runs_pods() -> None:
    assert read(KINDS).node_taints == ()


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("", "expected apiVersion raykube.dev/v1alpha1 and kind Cluster, found no kind"),
        (KINDS.replace("4", "3"), "expected apiVersion kind.x-k8s.io/v1alpha4"),
        (OURS + "api-servers: 2", r':3: unknown field "api-servers": did you mean apiServers\?'),
        (OURS + "config: other.yaml", 'unknown field "config"'),
        (OURS + "nodes: 201", ":3: nodes: 201 is not in the range"),
        (OURS + "nodes: [{role: worker}]", "nodes: expected a single value"),
        (OURS + "nodes: true", "nodes: 'true' is not"),
        (OURS + "publish: [80]", "publish: expected .*HOST_PORT:NODE_PORT"),
        (OURS + "publish: ['70000:80']", "ports from 1 to 65535"),
        (OURS + "nodeTaint: [a=b]", "NoSchedule, PreferNoSchedule"),
        (KINDS + "nodes: [{role: worker}]", "at least one node must have the role control-plane"),
        (OURS + "nodeLabel: {version: [1]}", "nodeLabel.version: .*quotes"),
        (KINDS + "nodes: [{labels: {version: [1]}}]", "labels.version: .*quotes"),
        (KINDS + "nodes: [{rol: worker}]", "did you mean role"),
        (KINDS + "nodes: [{extraMounts: [{hostPath: /a}]}]", "containerPath is required"),
        (KINDS + "nodes: [{extraPortMappings: [{containerPort: 80}]}]", "no random port"),
        (KINDS + "kubeadmConfigPatches: ['{kind: Other, a: {b: 1}}']", "Other sets a.b"),
        (
            KINDS + "networking: {ipFamily: ipv6, disableDefaultCNI: true, dnsSearch: []}",
            "(?s)networking.ipFamily.*networking.disableDefaultCNI.*networking.dnsSearch",
        ),
    ],
)
def test_a_mistake_or_an_unsupported_setting_is_named(text: str, message: str) -> None:
    with pytest.raises(LifecycleError, match=message):
        read(text)


@pytest.mark.parametrize(
    ("words", "message"),
    [
        ("--node-label a=b@node-3", "@node-3 matches no node"),
        ("--mount missing:/data", "failed to mount .*missing"),
        ("-p 8080:80 -p 0.0.0.0:8080:443", "published twice"),
        ("--local-registry 5001 --ray-address auto", "other Ray hosts cannot reach"),
        ("--pod-network host --feature-gates WatchLists=true", "did you mean WatchList"),
        ("--pod-network host --runtime-config apps/v1=false", "cannot be disabled"),
    ],
)
def test_a_wrong_option_is_rejected_before_anything_is_created(words: str, message: str) -> None:
    with pytest.raises(LifecycleError, match=message):
        up.run(flags(*words.split()))
    assert clusters.names() == []


def test_a_port_in_use_is_rejected() -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        port = other.getsockname()[1]
        with pytest.raises(LifecycleError, match=f"failed to listen on 127.0.0.1:{port}"):
            up.run(flags("-p", f"{port}:80"))


def test_up_on_a_running_cluster_does_not_advise_deleting_it(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    clusters.create("default")
    monkeypatch.setattr(state, "of", lambda _: state.State.RUNNING)
    with pytest.raises(LifecycleError) as refused:
        up.run(flags("--nodes=4"))
    assert refused.value.code == EXISTS
    assert "raykube stop" in refused.value.hint
    assert "down" not in refused.value.hint


def test_a_malformed_flag_is_a_usage_error() -> None:
    with pytest.raises(click.BadParameter, match="such as 8080:80"):
        flags("-p", "8080")


@pytest.mark.parametrize("text", ["010", "1.10", "1.0", "0x1f", "1_000", "no", "y", "True"])
def test_names_and_labels_are_read_as_written(text: str) -> None:
    ours = read(f"{OURS}name: {text}\nnodeLabel: {{{text}: {text}}}\n")
    assert ours == flags(f"--name={text}", f"--node-label={text}={text}")
    kinds = read(f"{KINDS}name: {text}\nnodes: [{{labels: {{rack: {text}}}}}]\n")
    assert kinds.name == text
    assert ("rack", text) in [(label.key, label.value) for label in kinds.node_labels]


def test_numbers_are_decimal_as_in_flags() -> None:
    assert read(f"{OURS}nodes: 010\nmembers: 1.0\n") == flags("--nodes=10", "--members=1")


def test_up_applies_the_current_proxy_to_a_stopped_cluster() -> None:
    clusters.create("default", proxies={"https": "http://old"})
    for proxies in ({"https": "http://new"}, {}):
        assert up.given_settings(flags(), {"proxies": proxies}) == {"proxies": proxies}


@pytest.mark.parametrize("client_id", ["1234567890.1234567890120", "012345670", "0x1F", "1_000"])
def test_a_string_setting_that_looks_like_a_number_is_kept_as_written(client_id: str) -> None:
    oidc = f"[{{client_id: {client_id}}}]"
    from_file = read(f"{OURS}settings: {{api-server: {{oidc: {oidc}}}}}")
    for options in (from_file, flags("--set", f"api-server.oidc={oidc}")):
        assert options.settings[-1] == {"api-server": {"oidc": [{"client_id": client_id}]}}
