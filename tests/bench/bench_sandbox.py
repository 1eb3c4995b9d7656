"""Compares starting a container, running a command and deleting it with Ray's sandbox.

usage: scripts/bench sandbox [--rounds 15]

The sides take turns on one Ray head, with the same BusyBox files. The peers are the sandbox actor
of `ray.experimental.sandbox.create`, and the lower-level `SandboxRuntime`, which runs on the
caller's host without an actor. A pod's deletion is timed until its node has removed its directory.
It needs root, and on PATH mkfs.erofs 1.7 and a runsc that supports EROFS.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import os
import statistics
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import image_archives
import ray
import shared_host
from figures import tell
from ray.experimental import sandbox

import raykube

IMAGE, COMMAND = "bench.test/busybox:1", "echo hello"
GVISOR = (
    "{apiVersion: node.k8s.io/v1, kind: RuntimeClass, metadata: {name: gvisor}, handler: runsc}"
)
SANDBOX = {"readonly": False, "shell": "/bin/sh", "env": {"PATH": "/bin"}}
PHASES = ("start", "exec", "delete", "start, exec and delete")
Exec = Callable[[], str]


@contextlib.contextmanager
def in_pod(kube: raykube.Cluster, **spec: str) -> Iterator[Exec]:
    with kube.run(IMAGE, ["sleep", "3600"], spec=spec) as pod:
        (directory,) = shared_host.home().glob("default/nodes/*/pods/*")
        yield lambda: pod.exec(COMMAND).stdout.decode()
    while directory.exists():
        time.sleep(0.002)


@contextlib.contextmanager
def in_sandbox_actor(files: Path) -> Iterator[Exec]:
    actor = sandbox.create(str(files), **SANDBOX)
    ray.get(actor.get_instance_id.remote())
    yield lambda: ray.get(actor.exec.remote(COMMAND)).stdout
    ray.get(actor.delete.remote())
    ray.kill(actor)


@contextlib.contextmanager
def in_local_sandbox(runtime: sandbox.SandboxRuntime, files: Path) -> Iterator[Exec]:
    instance = runtime.create(str(files), **SANDBOX)
    yield lambda: runtime.exec(instance, COMMAND).stdout
    runtime.delete(instance)


def time_phases(container: contextlib.AbstractContextManager[Exec]) -> list[float]:
    time.sleep(0.5)  # Keep the previous side's cleanup out of this measurement.
    began_s = time.perf_counter()
    with container as execute:
        started_s = time.perf_counter()
        assert execute() == "hello\n"
        executed_s = time.perf_counter()
    deleted_s = time.perf_counter()
    return [
        started_s - began_s,
        executed_s - started_s,
        deleted_s - executed_s,
        deleted_s - began_s,
    ]


def measure(rounds: int) -> None:
    files = shared_host.home() / "files.tar"
    files.write_bytes(image_archives.layer(image_archives.busybox_files(), applets=True))
    image = image_archives.busybox(shared_host.home() / "image.tar", IMAGE)
    os.environ.update(RAY_worker_niceness="0")  # SandboxRuntime has the priority of this process.
    shared_host.start_ray("--num-cpus=2")
    kube = raykube.up(
        f"--kubeconfig={shared_host.home()}/kubeconfig", "--host-files=never", nodes=1
    )
    try:
        subprocess.run(
            [sys.executable, "-m", "raykube", "images", "load", image],
            check=True,
            stdout=sys.stderr,
        )
        kube.apply(GVISOR)
        own = {
            "pod": partial(in_pod, kube),
            "gVisor pod": partial(in_pod, kube, runtimeClassName="gvisor"),
        }
        peers = {
            "sandbox actor": partial(in_sandbox_actor, files),
            "SandboxRuntime": partial(in_local_sandbox, sandbox.SandboxRuntime(), files),
        }
        # The first round unpacks the images, and is not counted.
        _, *samples = [
            {name: time_phases(create()) for name, create in (own | peers).items()}
            for _ in range(rounds + 1)
        ]
    finally:
        kube.down()
    for side, peer, phase in itertools.product(own, peers, range(len(PHASES))):
        medians = [
            1000 * statistics.median(each[name][phase] for each in samples) for name in (side, peer)
        ]
        tell(
            f"{PHASES[phase]} of a {side}; peer: {peer}",
            "ms",
            *medians,
            load=round(os.getloadavg()[0], 1),
        )


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--rounds", type=int, default=15)
    parser.add_argument("--inside", action="store_true", help=argparse.SUPPRESS)
    options = parser.parse_args()
    if not options.inside:
        sys.exit(shared_host.isolated(os.path.abspath(__file__), "--inside", *sys.argv[1:]))
    measure(options.rounds)
