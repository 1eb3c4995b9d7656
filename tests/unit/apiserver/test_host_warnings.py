"""Warnings about features that the nodes' hosts lack."""

from __future__ import annotations

import json
from dataclasses import replace
from typing import Any

import pytest

from cluster.controllers.storage.local_volumes import default_class
from cluster.machinery import host_features
from cluster.machinery.host_features import HostFeatures
from cluster.machinery.meta import Object

CORE = "/api/v1/namespaces/default"
APPS = "/apis/apps/v1/namespaces/default"
BATCH = "/apis/batch/v1/namespaces/default"
CLASSES = "/apis/storage.k8s.io/v1/storageclasses"
ROOT = HostFeatures()
USER = HostFeatures(
    sets_sysctls=False,
    sysctl_limits=(("fs.file-max", 100_000), ("vm.max_map_count", 65_530)),
    highest_uid=65_535,
    highest_gid=65_535,
    user_namespaces=False,
    block_volumes=False,
    nfs=False,
    root_propagates=False,
    missing_paths=("/run/docker.sock", "/lib/modules"),
    lowest_balancer_port=1024,
    network_id="laptop",
)
LABELS = {"app": "a"}
PROPAGATING = {"name": "v", "mountPath": "/host", "mountPropagation": "HostToContainer"}
SHARE = {"server": "nfs.example.org", "path": "/"}


def set_nodes(api: Any, *hosts: HostFeatures | str, address: str = "") -> None:
    """Replace the nodes with n0, n1 and so on. Each has its name in the label `name`."""
    api.json("DELETE", "/api/v1/nodes")
    for index, host in enumerate(hosts):
        text = host if isinstance(host, str) else host.encode()
        metadata: Object = {"name": f"n{index}", "labels": {"name": f"n{index}"}}
        metadata["annotations"] = {host_features.ANNOTATION: text} if text else {}
        addresses = [{"type": "InternalIP", "address": address or f"10.0.{index}.1"}]
        create(api, "/api/v1/nodes", {"metadata": metadata, "status": {"addresses": addresses}})


def create(api: Any, path: str, obj: Object) -> None:
    assert api.json("POST", path, obj)[0] == 201
    api.json("GET", path)  # A consistent list waits for the watch cache.


def change_node(api: Any, name: str, **fields: Object) -> None:
    node = api.json("GET", f"/api/v1/nodes/{name}")[1]
    for key, values in fields.items():
        node[key] |= values
    assert api.json("PUT", f"/api/v1/nodes/{name}", node)[0] == 200
    api.json("GET", "/api/v1/nodes")


def write(api: Any, method: str, path: str, obj: Object) -> str:
    """Send a valid write, and return its warnings."""
    body = json.dumps({"metadata": {"name": "a"}} | obj).encode()
    code, headers, response = api.raw(method, path, body, {"Content-Type": "application/json"})
    assert code in (200, 201), response
    return str(headers.get("warning", ""))


def dry_run(api: Any, path: str, spec: Object) -> str:
    return write(api, "POST", f"{path}?dryRun=All", {"spec": spec})


def pod(container: Object | None = None, **fields: Any) -> Object:
    return {"containers": [{"name": "c", "image": "i", **(container or {})}], **fields}


def workload(pod_spec: Object, **fields: Any) -> Object:
    template = {"metadata": {"labels": LABELS}, "spec": pod_spec}
    return {"selector": {"matchLabels": LABELS}, "template": template, **fields}


def privileged(script: str) -> Object:
    return pod({"command": ["sh", "-c", script], "securityContext": {"privileged": True}})


def host_path(path: str, kind: str = "") -> Object:
    return pod(volumes=[{"name": "v", "hostPath": {"path": path, "type": kind}}])


def claim(mode: str = "ReadWriteOnce", **fields: Any) -> Object:
    return {"accessModes": [mode], "resources": {"requests": {"storage": "1Gi"}}, **fields}


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        (privileged("sysctl -w vm.max_map_count=262144"), "node.store.allow_mmap=false"),
        (privileged("sysctl -qw net.core.somaxconn=9 \\\n 'vm.swappiness=1'"), "vm.swappiness=1"),
        (privileged("echo 262144 > /proc/sys/vm/max_map_count"), "vm.max_map_count=262144"),
        (privileged("sysctl -w vm.max_map_count=$COUNT"), "cannot set vm.max_map_count"),
        (privileged("sysctl -w fs.file-max=65536"), "100000 is high enough"),
        (pod({"securityContext": {"runAsUser": 65_536}}), "[0].securityContext.runAsUser"),
        (pod(securityContext={"fsGroup": 1_000_680_000}), "use an ID up to 65535"),
        (pod(securityContext={"supplementalGroups": [1, 70_000]}), "ID 70000"),
        (host_path("/") | pod({"volumeMounts": [PROPAGATING]}), "--make-rshared"),
        (pod(hostUsers=False), "spec.hostUsers"),
        (pod(volumes=[{"name": "v", "nfs": SHARE}]), "spec.volumes[0].nfs"),
        (host_path("/var/run/docker.sock"), "no container runtime at /var/run/docker.sock"),
        (host_path("/lib/modules", "Directory"), "--mount HOST_PATH:/lib/modules"),
    ],
)
def test_a_pod_gets_a_warning_unless_a_node_has_the_feature(
    api: Any, spec: Object, expected: str
) -> None:
    set_nodes(api, USER)
    assert expected in dry_run(api, f"{CORE}/pods", spec)
    set_nodes(api, USER, ROOT)
    assert not dry_run(api, f"{CORE}/pods", spec)


@pytest.mark.parametrize(
    "spec",
    [
        pod(securityContext={"runAsUser": 65_535}, hostUsers=True),
        privileged("sysctl -w net.ipv4.ip_forward=1"),
        privileged("sysctl vm.max_map_count; java -D vm.size=1\n# sysctl -w vm.swappiness=1"),
        privileged("if [ `sysctl -n fs.file-max` -lt 9 ]; then sysctl -w fs.file-max=9; fi"),
        privileged("sysctl -w fs.file-max=9 || true"),
        host_path("/run/containerd/containerd.sock"),
        host_path("/lib/modules", "DirectoryOrCreate"),
    ],
)
def test_a_pod_that_works_without_root_gets_no_warning(api: Any, spec: Object) -> None:
    set_nodes(api, USER)
    assert not dry_run(api, f"{CORE}/pods", spec)


@pytest.mark.parametrize("name", ["kernel/shm_rmid_forced", "net.ipv4.tcp_syncookies"])
def test_a_pods_sysctl_needs_its_namespace(api: Any, name: str) -> None:
    spec = pod(securityContext={"sysctls": [{"name": name, "value": "1"}]})
    set_nodes(api, USER)
    assert not dry_run(api, f"{CORE}/pods", spec)
    set_nodes(api, HostFeatures(ipc_namespaces=False, pod_networks=False))
    assert "spec.securityContext.sysctls[0]" in dry_run(api, f"{CORE}/pods", spec)


def test_every_kind_of_template_is_checked(api: Any) -> None:
    set_nodes(api, USER)
    spec = workload(pod(hostUsers=False))
    job = {"template": {"spec": pod(hostUsers=False, restartPolicy="Never")}}
    kinds = ("deployments", "replicasets", "statefulsets", "daemonsets")
    specs = {f"{APPS}/{kind}": spec for kind in kinds}
    specs[f"{CORE}/replicationcontrollers"] = spec | {"selector": LABELS}
    specs[f"{BATCH}/jobs"] = job
    specs[f"{BATCH}/cronjobs"] = {"schedule": "@daily", "jobTemplate": {"spec": job}}
    for path, each in specs.items():
        assert "spec.template.spec.hostUsers" in dry_run(api, path, each), path
    assert '"template.spec.hostUsers' in write(api, "POST", f"{CORE}/podtemplates", job)


def test_an_update_gets_a_warning_only_if_it_changes_the_spec(api: Any) -> None:
    set_nodes(api, USER)
    assert not write(api, "POST", f"{APPS}/deployments", {"spec": workload(pod())})
    changed = {"spec": workload(pod(hostUsers=False))}
    assert write(api, "PUT", f"{APPS}/deployments/a", changed)
    labelled = changed | {"metadata": {"name": "a", "labels": LABELS}}
    assert not write(api, "PUT", f"{APPS}/deployments/a", labelled)
    api.json("DELETE", f"{APPS}/deployments/a")


def test_only_the_nodes_that_can_get_the_pod_count(api: Any) -> None:
    set_nodes(api, USER, ROOT)
    spec = pod(hostUsers=False)
    assert dry_run(api, f"{CORE}/pods", spec | {"nodeName": "n0"})
    assert dry_run(api, f"{CORE}/pods", spec | {"nodeSelector": {"name": "n0"}})
    assert not dry_run(api, f"{CORE}/pods", spec | {"nodeSelector": {"name": "future"}})
    assert dry_run(api, f"{APPS}/daemonsets", workload(spec))
    change_node(api, "n1", spec={"taints": [{"key": "reserved", "effect": "NoSchedule"}]})
    assert dry_run(api, f"{CORE}/pods", spec)
    spec["tolerations"] = [{"operator": "Exists"}]
    assert not dry_run(api, f"{CORE}/pods", spec)
    change_node(api, "n1", metadata={"labels": {"raykube.dev/fleet": "fleet-0"}})
    assert dry_run(api, f"{CORE}/pods", spec)


@pytest.mark.parametrize("report", ["", "{", "7", '["nfs"]', '{"sysctl_limits":[[{}]]}'])
def test_a_node_without_a_readable_report_may_have_any_feature(api: Any, report: str) -> None:
    set_nodes(api, USER, report)
    assert not dry_run(api, f"{CORE}/pods", pod(hostUsers=False))
    assert dry_run(api, f"{CORE}/pods", pod(hostUsers=False, nodeName="n0"))


def test_the_facts_of_a_newer_kubelet_are_ignored() -> None:
    assert host_features.decode('{"nfs":false,"future":1}') == HostFeatures(nfs=False)


def test_replicas_compete_for_ports_only_on_nodes_that_share_them(api: Any) -> None:
    def warning(spec: Object) -> str:
        return dry_run(api, f"{APPS}/daemonsets", workload(spec))

    ports = {"ports": [{"containerPort": 9100, "hostPort": 9100}]}
    address = {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.hostIP"}}}
    exporter = pod(ports, hostNetwork=True)
    set_nodes(api, USER, USER)
    assert "--node-network own" in warning(exporter)
    assert dry_run(api, f"{APPS}/deployments", workload(exporter, replicas=2))
    assert not dry_run(api, f"{APPS}/deployments", workload(exporter))
    assert not warning(exporter | {"nodeSelector": {"name": "n0"}})
    assert not warning(pod(hostNetwork=True))
    assert not warning(pod(ports | {"env": [address], "args": ["$(IP):9100"]}, hostNetwork=True))
    assert not warning(pod(ports))
    set_nodes(api, USER, USER, address="192.0.2.1")
    assert "n0 and n1" in warning(pod(ports))
    set_nodes(api, USER, replace(USER, network_id="server"))
    assert not warning(exporter)


def test_a_low_port_of_a_load_balancer_must_be_published(api: Any) -> None:
    set_nodes(api, replace(USER, published_ports=(443,)))
    ports = [{"name": f"p{number}", "port": number} for number in (80, 443, 1024)]
    spec = {"type": "LoadBalancer", "ports": ports}
    assert "`-p 8080:80`" in dry_run(api, f"{CORE}/services", spec)
    for change in ({"type": "NodePort"}, {"loadBalancerClass": "a.io/b"}, {"ports": ports[1:]}):
        assert not dry_run(api, f"{CORE}/services", spec | change)


def test_a_policy_gets_a_warning_if_any_node_ignores_it(api: Any) -> None:
    path = "/apis/networking.k8s.io/v1/namespaces/default/networkpolicies"
    set_nodes(api, USER)
    assert not dry_run(api, path, {})
    set_nodes(api, USER, HostFeatures(network_policies=False))
    assert "--proxy-mode nftables" in dry_run(api, path, {})
    set_nodes(api, HostFeatures(network_policies=False, pod_networks=False))
    assert "--pod-network own" in dry_run(api, path, {})


def test_a_claim_is_checked_against_its_provisioner(api: Any) -> None:
    set_nodes(api, USER)
    create(api, CLASSES, default_class())
    create(api, CLASSES, {"metadata": {"name": "nfs"}, "provisioner": "raykube.io/nfs"})
    create(api, CLASSES, {"metadata": {"name": "csi"}, "provisioner": "csi.example.org"})
    path = f"{CORE}/persistentvolumeclaims"
    shared = claim("ReadWriteMany", volumeMode="Block")
    assert not dry_run(api, path, claim())
    assert not dry_run(api, path, claim("ReadWriteMany"))
    assert "spec.volumeMode" in dry_run(api, path, claim(volumeMode="Block"))
    assert "cannot mount NFS" in dry_run(api, path, claim(storageClassName="nfs"))
    assert "cannot be a block device" in dry_run(api, path, shared)
    assert dry_run(api, path, shared | {"storageClassName": "standard"})
    for change in ({"storageClassName": "csi"}, {"storageClassName": ""}, {"volumeName": "v"}):
        assert not dry_run(api, path, shared | change)

    stateful = workload(pod(), volumeClaimTemplates=[{"metadata": {"name": "v"}, "spec": shared}])
    assert "Templates[0].spec.volumeMode" in dry_run(api, f"{APPS}/statefulsets", stateful)
    ephemeral = {"name": "v", "ephemeral": {"volumeClaimTemplate": {"spec": shared}}}
    assert "Template.spec.volumeMode" in dry_run(api, f"{CORE}/pods", pod(volumes=[ephemeral]))

    volume = {"accessModes": ["ReadWriteMany"], "capacity": {"storage": "1Gi"}}
    assert "spec.nfs" in dry_run(api, "/api/v1/persistentvolumes", volume | {"nfs": SHARE})
    static = volume | {"storageClassName": "local", "hostPath": {"path": "/shared"}}
    create(api, "/api/v1/persistentvolumes", {"metadata": {"name": "v"}, "spec": static})
    assert not dry_run(api, path, shared)


@pytest.mark.parametrize(
    ("container", "warns"),
    [
        ({"image": "python:3"}, True),
        ({"image": "loaded:2"}, True),
        ({"image": "loaded"}, False),
        ({"image": "configured.test/app"}, False),
        ({"image": "Invalid"}, False),
        ({"command": []}, False),
        ({"imagePullPolicy": "Never"}, False),
    ],
)
def test_images_that_the_hosts_files_may_replace(api: Any, container: Object, warns: bool) -> None:
    exceptions = ("configured.test", "docker.io/library/loaded:latest")
    set_nodes(api, HostFeatures(replaces_images=True, irreplaceable_images=exceptions))
    warning = dry_run(api, f"{CORE}/pods", pod({"command": ["true"]} | container))
    assert ("the host's files replace" in warning) == warns


@pytest.mark.parametrize("is_allowed", [False, True])
def test_a_request_for_forbidden_host_files_gets_a_warning(api: Any, is_allowed: bool) -> None:
    set_nodes(api, HostFeatures(allows_host_files=is_allowed))
    warning = dry_run(api, f"{CORE}/pods", pod({"image": "raykube.dev/host-files"}))
    assert ("forbids" in warning) != is_allowed


@pytest.mark.parametrize(
    ("annotations", "expected"),
    [
        ({"raykube.dev/emulate-user": "false"}, "use raykube.dev/emulate-users"),
        ({"raykube.io/emulate-users": "false"}, "use raykube.dev/emulate-users"),
        ({"raykube.dev/emulate-users": "False"}, "starts no container with this value"),
        ({"raykube.dev/emulate-users": "full", "example.org/emulator": "x"}, ""),
    ],
)
def test_a_mistake_in_the_annotation_for_emulated_users_gets_a_warning(
    api: Any, annotations: Object, expected: str
) -> None:
    set_nodes(api, USER)
    spec = workload(pod())
    spec["template"]["metadata"] = {"labels": LABELS, "annotations": annotations}
    warning = dry_run(api, f"{APPS}/deployments", spec)
    assert expected in warning
    assert ("spec.template.metadata.annotations[raykube." in warning) == bool(expected)


def test_annotating_an_existing_pod_warns_that_its_emulation_stays(api: Any) -> None:
    create(api, f"{CORE}/pods", {"metadata": {"name": "a"}, "spec": pod()})
    for key, warns in (("note", False), ("raykube.dev/emulate-users", True)):
        existing = api.json("GET", f"{CORE}/pods/a")[1]
        existing["metadata"].setdefault("annotations", {})[key] = "false"
        assert ("recreate the pod" in write(api, "PUT", f"{CORE}/pods/a", existing)) == warns
