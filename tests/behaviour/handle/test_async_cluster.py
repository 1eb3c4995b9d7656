"""Applying, deleting and waiting, on a cluster with simulated nodes."""

from __future__ import annotations

import json
import os
import pickle
import subprocess
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from threading import Event

import pytest
from patience import eventually, seconds

from cluster.machinery import lifetimes, meta
from raykube import CommandFailed
from raykube.testing import Cluster, dev_cluster

pytestmark = pytest.mark.needs("control-plane")
FORK = """
import os, pickle, sys
kube = pickle.load(sys.stdin.buffer)
import cluster
with kube.run("any") as pod:
    if os.fork() == 0:
        sys.exit(pod.get()["status"]["phase"])
    os.wait()
    print(cluster.NAME, pod.get()["status"]["phase"], os.path.exists(kube.kubeconfig))
"""


@pytest.fixture(scope="module")
def kube() -> Iterator[Cluster]:
    with dev_cluster() as cluster:
        yield cluster


def config_map(name: str = "", **metadata):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name, **metadata}}


def job(name: str, **pod):
    pod |= {"restartPolicy": "Never", "containers": [{"name": "c", "image": "any"}]}
    return config_map(name) | {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "spec": {"template": {"spec": pod}},
    }


def test_apply_takes_lists_of_paths_and_objects(kube: Cluster, tmp_path: Path) -> None:
    (tmp_path / "a.json").write_text(json.dumps(config_map("a")))
    first, second = kube.apply([f"{tmp_path}/a.json", config_map(generateName="b-")])
    assert (meta.name(first), meta.name(second)[:2]) == ("a", "b-")
    with pytest.raises(FileNotFoundError, match=r"typo\.yaml"):
        kube.apply("typo.yaml")
    (tmp_path / "empty.yaml").touch()
    with pytest.warns(UserWarning, match="empty.yaml has no objects"):
        assert kube.apply(tmp_path / "empty.yaml") == []


@pytest.mark.needs("kubectl")
def test_apply_builds_a_kustomization(kube: Cluster, tmp_path: Path) -> None:
    (tmp_path / "a.yaml").write_text(json.dumps(config_map("a")))
    (tmp_path / "kustomization.yaml").write_text("namePrefix: built-\nresources: [a.yaml]")
    assert [*map(meta.name, kube.apply(str(tmp_path)))] == ["built-a"]


@pytest.mark.needs("helm")
def test_a_chart_is_installed_upgraded_and_expires(kube: Cluster, tmp_path: Path) -> None:
    (tmp_path / "Chart.yaml").write_text("{apiVersion: v2, name: shop, version: 1.0.0}")
    (tmp_path / "templates").mkdir()
    template = config_map("{{ .Release.Name }}") | {
        "data": {"a": "{{ required `set a` .Values.a }}"}
    }
    (tmp_path / "templates/a.yaml").write_text(json.dumps(template))
    with pytest.raises(CommandFailed, match="set a"):
        kube.apply(tmp_path)
    assert kube.apply(tmp_path, values={"a": "1"})[0]["data"] == {"a": "1"}
    assert kube.apply(tmp_path, values={"a": "2"}, lifetime_s=0.1)[0]["data"] == {"a": "2"}
    kube.wait_gone("configmap", "shop", timeout_s=seconds())
    eventually(lambda: not kube.list("secrets", selector="owner=helm"))


@pytest.mark.parametrize(("options", "left"), [({}, 0), ({"cascade": "orphan"}, 1)])
def test_deleting_a_job_cascades_as_in_kubectl(kube: Cluster, kube_namespace: str, options, left):
    kube.apply(job("j", nodeSelector={"no": "node"}), kube_namespace)
    kube.wait("job", "j", lambda _: kube.list("pods", kube_namespace), kube_namespace, seconds())
    kube.delete("job", "j", kube_namespace, **options)
    kube.wait_gone("job", "j", kube_namespace, seconds())
    eventually(lambda: len(kube.list("pods", kube_namespace)) == left)


def test_a_timeout_gives_the_cause(kube: Cluster) -> None:
    kube.apply(
        [job("stuck", nodeSelector={"no": "node"}), config_map("held", finalizers=["a.b/c"])]
    )
    eventually(lambda: any(meta.condition(p, "PodScheduled") for p in kube.list("pods", "default")))
    with pytest.raises(
        TimeoutError, match=r"pod stuck-\w+: Unschedulable: 0/1 nodes are available"
    ):
        kube.wait_ready("job", "stuck", timeout_s=0)
    with pytest.raises(TimeoutError, match=r"job ty,po is not ready after 0 s: it does not exist$"):
        kube.wait_ready("job", "ty,po", timeout_s=0)
    kube.delete("configmap", "held")
    with pytest.raises(TimeoutError, match=r"waits for the finalizers a\.b/c$"):
        kube.wait_gone("configmap", "held", timeout_s=0)


def test_only_objects_whose_lifetime_is_over_are_deleted(kube: Cluster) -> None:
    unverifiable = {lifetimes.RAY_OWNER: "typo", lifetimes.DELETE_AT: "2000-01-01T00:00:00Z"}
    kube.apply(config_map("invalid", annotations=unverifiable))
    [node] = map(meta.name, kube.list("nodes"))
    with kube.without("controller-manager"):
        objects = [config_map("extended"), config_map("kept"), config_map(node) | {"kind": "Node"}]
        kube.apply(objects, lifetime_s=0.1)
        kube.apply(config_map("extended"), lifetime_s=3600)
        kube.apply(config_map("kept"))
        kube.apply(config_map("brief") | {"kind": "Namespace"}, lifetime_s=0.1)
    kube.wait_gone("namespace", "brief", timeout_s=seconds())
    assert {"invalid", "extended", "kept"} <= {*map(meta.name, kube.list("configmaps"))}
    assert lifetimes.DELETE_AT in kube.get("node", node)["metadata"]["annotations"]
    eventually(lambda: "InvalidLifetime" in kube.describe())


def test_an_owner_needs_ray(kube: Cluster) -> None:
    with pytest.raises(RuntimeError, match="or use lifetime_s"):
        kube.apply(config_map("owned"), owner="actor")
    with pytest.raises(ValueError, match="unknown owner 'typo'"):
        kube.apply(config_map("owned"), owner="typo")


def test_a_handle_survives_a_fork_next_to_a_users_cluster_module(kube: Cluster, tmp_path: Path):
    (tmp_path / "cluster.py").write_text("NAME = 'mine'")
    done = subprocess.run(
        [sys.executable, "-Wignore::DeprecationWarning", "-c", FORK],
        input=pickle.dumps(kube),
        env=os.environ | {"PYTHONPATH": str(tmp_path)},
        cwd=tmp_path,
        capture_output=True,
        timeout=seconds(),
    )
    assert (done.stderr, done.stdout) == (b"Running\n", b"mine Running True\n")


def test_a_wait_outlives_the_api_server_but_not_its_handle(kube: Cluster) -> None:
    copy, seen = pickle.loads(pickle.dumps(kube)), {"old": Event(), "new": Event()}
    kube.apply(config_map("watched") | {"data": {"is": "old"}})
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(
            copy.wait, "cm", "watched", lambda obj: seen[obj["data"]["is"]].set(), "", seconds()
        )
        assert seen["old"].wait(seconds())
        with kube.without("api-server"):
            pass
        kube.patch("cm", "watched", {"data": {"is": "new"}})
        assert seen["new"].wait(seconds())
        copy.close()
        assert "handle is closed" in str(waiting.exception())
