"""Prints, as JSON, whether the cluster enforces, refuses or ignores each kind of isolation."""

import json
import os
import sys

import raykube
from raykube import Mount


def probe(kube: raykube.Cluster, image: str, is_enforced: str, **options) -> str:
    try:
        pod = kube.run(image, "sleep 1000", **options)
    except RuntimeError as error:
        return "refused" if "no node can isolate" in str(error) else str(error)
    with pod:
        return "enforced" if pod.exec(is_enforced).returncode == 0 else "ignored"


def main(image: str) -> None:
    kube = raykube.connect()
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "64Mi"}}}
    metadata = {"name": "data"}
    kube.apply(
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": claim}
    )
    with kube.run(image, "echo saved > /a/file", mounts={"/a": Mount.claim("data")}) as writer:
        assert writer.wait() == 0
    host_directory = os.path.expanduser("~/data")
    os.mkdir(host_directory)
    mounts = {
        "/a": Mount.claim("data", read_only=True),
        "/b": Mount.image(image),
        "/c": Mount.host_path(host_directory),
    }
    no_writes = "grep saved /a/file && ls /b/etc /c && ! touch /a/x && ! touch /b/x && ! touch /c/x"
    read_only = {"securityContext": {"readOnlyRootFilesystem": True}}
    results = {
        "network": probe(kube, image, "[ $(grep -c ^[a-z] /proc/net/route) = 0 ]", network=False),
        "mounts": probe(kube, image, no_writes, mounts=mounts),
        "root": probe(kube, image, "! touch /x", container=read_only),
        "shm": probe(kube, image, "head -c 80M /dev/zero > /dev/shm/x", shm_size="100Mi"),
        "users": probe(kube, image, "grep -w 65536 /proc/self/uid_map", spec={"hostUsers": False}),
    }
    print(json.dumps(results))


if __name__ == "__main__":
    main(sys.argv[1])
