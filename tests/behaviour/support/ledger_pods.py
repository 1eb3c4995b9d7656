"""Pods that show whether their image, their files and their synced writes are intact."""

from __future__ import annotations

import contextlib
import hashlib
import random
from collections.abc import Iterator
from pathlib import Path

import image_archives
import registries

from cluster.engine.images import packing
from cluster.engine.images.store import ImageStore
from cluster.engine.system.host import architecture
from cluster.handle.cluster import Cluster
from cluster.machinery import local_volumes

SHARED = f"""
{{apiVersion: v1, kind: Secret, metadata: {{name: shared}}, stringData: {{word: secret}}}}
---
{{apiVersion: v1, kind: ConfigMap, metadata: {{name: shared}}, data: {{word: public}}}}
---
apiVersion: storage.k8s.io/v1
kind: StorageClass
metadata: {{name: directory}}
provisioner: raykube.io/local
volumeBindingMode: WaitForFirstConsumer
parameters: {{{local_volumes.SIZE_LIMIT}: "off"}}
"""
_POD = """
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: NAME}
spec: {storageClassName: CLASS, accessModes: [ReadWriteOnce], resources: {requests: {storage: 8Mi}}}
---
apiVersion: v1
kind: Pod
metadata: {name: NAME}
spec:
  terminationGracePeriodSeconds: 1
  volumes:
  - {name: data, persistentVolumeClaim: {claimName: NAME}}
  - {name: config, configMap: {name: shared}}
  - {name: secret, secret: {secretName: shared}}
  containers:
  - name: main
    image: IMAGE
    command:
    - sh
    - -ec
    - |
      trap exit TERM
      while read entry < /proc/sys/kernel/random/uuid; do
        echo $entry >> /data/ledger
        sync /data/ledger /data
        echo synced $entry
        sleep 0.2
      done
    volumeMounts:
    - {name: data, mountPath: /data}
    - {name: config, mountPath: /config}
    - {name: secret, mountPath: /secret}
"""
_REPORT = """
sha256sum -c /sums | grep -c OK
cat /config/word /secret/word /etc/hostname
grep -c $HOSTNAME /etc/hosts
grep -c nameserver /etc/resolv.conf
tr -d '\\0' < /data/ledger
"""
_FILES = 200


def write_image(path: Path, tag: str) -> Path:
    """Write an archive of an image with its own random files, and their checksums."""
    generator = random.Random(tag)
    files = {f"var/{n}": generator.randbytes(generator.randint(1, 20_000)) for n in range(_FILES)}
    sums = "".join(f"{hashlib.sha256(data).hexdigest()}  /{name}\n" for name, data in files.items())
    base = image_archives.layer(image_archives.busybox_files(), applets=True)
    own = image_archives.layer(files | {"sums": sums.encode()})
    return image_archives.archive(path, [tag], [base, own])


@contextlib.contextmanager
def registry(directory: Path, tag: str, port: int = 0) -> Iterator[registries.OwnRegistry]:
    """Serve the image of `write_image` under any name."""
    layout = directory / f"layout-{tag}"
    archive = write_image(directory / "served.tar", tag)
    packing.load(ImageStore(str(layout)), str(archive), architecture(), None)
    with registries.own_registry(layout, port) as server:
        yield server


def manifest(name: str, image: str, storage_class: str) -> str:
    return _POD.replace("NAME", name).replace("IMAGE", image).replace("CLASS", storage_class)


def synced_entries(api: Cluster, name: str) -> list[str]:
    lines = (line.partition(" ") for line in api.logs(name).splitlines())
    return [entry for word, _, entry in lines if word == "synced"]


def report(api: Cluster, name: str) -> str:
    """Return what a pod sees in its files. This fails unless the pod is running."""
    return api.kubectl("exec", name, "--", "sh", "-c", _REPORT)


def assert_intact(name: str, reported: str, synced: list[str]) -> None:
    assert reported.split()[:4] == [str(_FILES), f"publicsecret{name}", "1", "1"], reported[:200]
    lost = [entry for entry in synced if entry not in reported]
    assert not lost, f"pod {name} has lost {len(lost)} of {len(synced)} synced writes"
