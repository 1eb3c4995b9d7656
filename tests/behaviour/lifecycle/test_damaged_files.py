"""Any file of a cluster's directory may be lost: the cluster then works, or names the file."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import ledger_pods
import pytest
from patience import eventually, seconds
from stateful_cluster import SMALL, StatefulCluster, temporary

from cluster.cli.errors import FAILED, NOT_READY
from cluster.engine.cgroups import detection
from cluster.handle.cluster import Cluster

pytestmark = [
    pytest.mark.cluster,
    pytest.mark.needs("cluster", "pod-networks", "loop-devices", "busybox"),
    pytest.mark.timeout(600),
]
DAMAGES: dict[str, Callable[[Path], object]] = {
    "emptied": lambda path: path.write_bytes(b""),
    "zeroed": lambda path: path.write_bytes(bytes(path.stat().st_size)),
    "removed": Path.unlink,
}
PODS = ("loaded", "pulled")
SAME_KIND = {
    r".*\.spare$": "*.spare",
    r".*lock$|.*\.unpacking$": "*.lock",
    r"^(nodes/node-0/)?logs/.*": r"\1logs/*",
    r"^pki/(?!ca\.|front-proxy-ca\.|service-account\.).*\.(crt|key)$": r"pki/*.\1",
    r"/(fs|upper|volumes|messages|etc)/.*": r"/\1/*",
    r"(?<=^experiments/)[^/]+|[0-9a-f-]{16,}|\d{8}T\d{6}Z|(?<=/main/)\d+": "*",
}
IRREPLACEABLE = re.compile(
    r"pki/(ca\.|service-account|encryption)|store/store-0/|images/blobs/|.*/local-volumes/"
)
"""The only kinds of file whose loss may cause a refusal."""


@dataclass
class UsedCluster:
    cluster: StatefulCluster
    synced: dict[str, list[str]]

    def files(self) -> dict[str, list[Path]]:
        """Return raykube's own files by kind. What a pod has written belongs to the pod."""
        kinds = defaultdict(list)
        for path in sorted(self.cluster.directory.rglob("*")):
            kind = str(path.relative_to(self.cluster.directory))
            for pattern, replacement in SAME_KIND.items():
                kind = re.sub(pattern, replacement, kind)
            if path.is_file() and not path.is_symlink() and path.name != "ledger":
                kinds[kind].append(path)
        return kinds

    def start(self, damaged: Iterable[Path]) -> str:
        """Start the cluster. Return its refusal, or "" once it has shown all its data."""
        done = self.cluster.python("-m", "raykube", "start", "-q", f"--wait={seconds(90):.0f}s")
        assert "Traceback" not in done.stderr, done.stderr
        if done.returncode:
            assert done.returncode in (FAILED, NOT_READY)
            return done.stderr
        with self.cluster.api() as api:
            assert api.get("secret", "shared")["data"] == {"word": "c2VjcmV0"}
            self.check_pod(api, "pulled")
            if lost := next(filter(is_pod_data, damaged), None):
                eventually(lambda: str(lost.parent) in api.describe())
                assert str(lost.parent) in done.stderr
                return done.stderr
            self.check_pod(api, "loaded")
        return ""

    def check_pod(self, api: Cluster, name: str) -> None:
        try:
            reported = eventually(partial(ledger_pods.report, api, name), usual_s=60)
        except AssertionError:
            print(api.describe())
            raise
        ledger_pods.assert_intact(name, reported, self.synced[name])


def is_pod_data(path: Path) -> bool:
    """Return whether only the pod with the loaded image and the file system image needs a file."""
    return "local-volumes" in path.parts or "blobs" in path.parts


@pytest.fixture
def used() -> Iterator[UsedCluster]:
    with temporary() as cluster, ledger_pods.registry(cluster.home, "pulled") as registry:
        cluster.raykube("up", *SMALL, "--etcd", "--host-files=offline", "--backup-every=1h")
        archive = ledger_pods.write_image(cluster.home / "loaded.tar", f"{registry.address}/own:1")
        cluster.raykube("images", "load", str(archive))
        with cluster.api() as api:
            api.apply(ledger_pods.SHARED)
            api.apply(ledger_pods.manifest("loaded", f"{registry.address}/own:1", "local"))
            api.apply(ledger_pods.manifest("pulled", f"{registry.address}/pulled:1", "directory"))
            read = partial(ledger_pods.synced_entries, api)
            synced = {name: eventually(partial(read, name), usual_s=120) for name in PODS}
        yield UsedCluster(cluster, synced)


@pytest.mark.more
@pytest.mark.timeout(7200)
@pytest.mark.parametrize("damage", DAMAGES)
def test_after_the_loss_of_any_kind_of_file_the_cluster_is_whole_or_names_the_file(
    used: UsedCluster, damage: str
) -> None:
    """RAYKUBE_FILES, a regular expression, selects the kinds."""
    cluster = used.cluster
    cluster.raykube("chaos", "enable")
    cluster.raykube("chaos", "run", "scheduler-leader-killed")
    eventually(lambda: [*cluster.directory.glob("backups/*.db")], usual_s=60)
    cluster.raykube("stop")
    for kind in filter(re.compile(os.environ.get("RAYKUBE_FILES", "")).search, used.files()):
        originals = {path: path.read_bytes() for path in used.files()[kind]}
        assert originals, f"{kind} has disappeared"
        if damage != "removed" and not any(originals.values()):
            continue
        for path in originals:
            DAMAGES[damage](path)
        print(f"{kind} {damage}: ", end="", flush=True)
        refusal = used.start(originals)
        print(refusal.strip() or "whole")
        if refusal:
            assert IRREPLACEABLE.match(kind)
            assert any(path.name in refusal or str(path.parent) in refusal for path in originals)
        elif kind.startswith("experiments/"):
            cluster.raykube("chaos", "list-runs")
        assert refusal or "experiment-controller" in cluster.components()
        cluster.raykube("stop")
        for path, content in originals.items():
            if refusal or (path.parent.exists() and is_blank(path)):
                path.write_bytes(content)
    assert used.start([]) == ""


def is_blank(path: Path) -> bool:
    return not path.exists() or not path.read_bytes().strip(b"\0")


def test_a_cluster_needs_only_its_irreplaceable_files_and_can_be_deleted_without_any(
    used: UsedCluster,
) -> None:
    cluster = used.cluster
    cluster.raykube("stop")
    for kind, paths in used.files().items():
        for path in paths if kind != "*.spare" and not IRREPLACEABLE.match(kind) else ():
            DAMAGES["zeroed"](path)
    assert used.start([]) == ""

    tree = detection.recorded(str(cluster.directory / "nodes/node-0"))
    cgroups = tree.folders("") if tree else []
    for path in cluster.directory.rglob("*.json*"):
        DAMAGES["emptied"](path)
    assert "cluster.json is damaged" in cluster.raykube("status", code=FAILED).stderr
    assert "unreadable" in cluster.raykube("list").stdout
    assert shims_of(cluster)
    cluster.raykube("stop")
    assert (cluster.processes(), shims_of(cluster)) == ({}, [])
    assert not any(map(os.path.exists, cgroups))
    cluster.raykube("down")
    assert not cluster.directory.exists()


def shims_of(cluster: StatefulCluster) -> list[Path]:
    shims = []
    for arguments in Path("/proc").glob("[0-9]*/cmdline"):
        with contextlib.suppress(OSError):
            if bytes(cluster.directory / "nodes") in arguments.read_bytes():
                shims.append(arguments.parent)
    return shims


@pytest.mark.more
def test_components_restart_after_tmp_was_cleaned_and_status_reports_a_lost_ray_socket() -> None:
    script = """
        mount --bind "$0" /mnt; cd /mnt; mount -t tmpfs none /tmp; mount -t tmpfs none /var/tmp
        export RAYKUBE_HOME=/mnt/with/a/path/that/is/too/long/for/ray KUBECONFIG=/mnt/kubeconfig
        raykube() { "$PYTHON" -m raykube "$@"; }
        trap 'raykube down' EXIT
        raykube up "$@"
        find /tmp /var/tmp -mindepth 1 -delete
        raykube certificates renew --all  # This restarts every component.
        rm "$RAYKUBE_HOME/default/run/ray/raylet"
        while raykube status; do sleep 1; done
    """
    with temporary() as cluster:
        command = ["unshare", "--mount", "sh", "-ec", script, cluster.home, *SMALL]
        environment = os.environ | {"PYTHON": sys.executable}
        done = subprocess.run(command, env=environment, capture_output=True, text=True)
    assert done.returncode == 0, done.stderr
    assert "run/ray/raylet was deleted" in done.stderr


@pytest.mark.more
@pytest.mark.needs("other-user")
def test_damage_to_a_running_cluster_without_root_is_reported_and_does_not_prevent_down() -> None:
    with temporary(12330) as cluster:
        cluster.raykube("up", *SMALL)
        cluster.fill()
        keys = cluster.directory / "pki/encryption.yaml"
        os.truncate(keys, keys.stat().st_size // 2)
        assert str(keys) in cluster.raykube("store", "snapshot", "backup.db", code=FAILED).stderr
        assert keys.name in cluster.raykube("doctor", code=FAILED).stdout

        shutil.rmtree(cluster.directory / "store/store-0")
        eventually(lambda: "without its files" in cluster.raykube("status", code=NOT_READY).stderr)

        shutil.rmtree(cluster.directory / "pki")
        for path in cluster.directory.glob("*.json*"):
            path.unlink()
        cluster.raykube("down")
        eventually(lambda: not cluster.processes() and not shims_of(cluster))
        assert not cluster.directory.exists()
