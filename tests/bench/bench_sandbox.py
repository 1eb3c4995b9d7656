"""Compares a sandbox's commands and lifecycle with runc, nsenter and Ray's sandbox.

usage: scripts/bench sandbox [--rounds 15]

The sides take turns on one Ray head, with the same BusyBox files. A pod's deletion is timed until
its node has removed its directory. The benchmark needs root.

Ray's peers are the sandbox actor of `ray.experimental.sandbox.create`, and the lower-level
`SandboxRuntime`, which runs on the caller's host without an actor. They need mkfs.erofs 1.7 and a
runsc that supports EROFS on PATH, and are left out without mkfs.erofs.
"""

from __future__ import annotations

import argparse
import contextlib
import itertools
import json
import os
import shutil
import statistics
import subprocess
import sys
import time
from collections import defaultdict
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


def create_bundle(files: Path) -> Path:
    bundle = shared_host.home() / "bundle"
    (bundle / "rootfs").mkdir(parents=True)
    subprocess.run(["tar", "-xf", files, "-C", bundle / "rootfs"], check=True)
    subprocess.run(["runc", "spec", "--bundle", bundle], check=True)
    config = json.loads((bundle / "config.json").read_text())
    config["process"] |= {"args": ["sleep", "3600"], "terminal": False}
    (bundle / "config.json").write_text(json.dumps(config))
    return bundle


@contextlib.contextmanager
def in_runc(bundle: Path) -> Iterator[Exec]:
    runc = ["runc", "--root", bundle / "state"]
    name = bundle.parent.name
    start = [*runc, "run", "--detach", "--bundle", bundle, "--pid-file", bundle / "pid", name]
    subprocess.run(start, stdin=subprocess.DEVNULL, check=True)
    try:
        yield partial(
            subprocess.check_output, [*runc, "exec", name, "sh", "-c", COMMAND], text=True
        )
    finally:
        subprocess.run([*runc, "delete", "--force", name], check=True)


def compare_commands(kube: raykube.Cluster, bundle: Path, rounds: int) -> None:
    """Time commands in containers that are already running."""
    with kube.run(IMAGE, ["sleep", "3600"]) as pod, in_runc(bundle) as runc_exec:
        nsenter = ["nsenter", "--all", "--target", (bundle / "pid").read_text()]
        own = {
            "exec": partial(pod.exec, COMMAND, check=True),
            "write_file": partial(pod.write_file, "/tmp/file", "x"),
        }
        peers = {
            "runc exec": runc_exec,
            "nsenter": partial(subprocess.check_output, [*nsenter, "/bin/sh", "-c", COMMAND]),
        }
        samples_ms = defaultdict(list)
        for _, (name, call) in itertools.product(range(rounds), (own | peers).items()):
            time.sleep(0.05)  # Keep the previous side's cleanup out of this measurement.
            began_s = time.perf_counter()
            call()
            samples_ms[name].append(1000 * (time.perf_counter() - began_s))
    for side, peer in itertools.product(own, peers):
        medians = [statistics.median(samples_ms[name]) for name in (side, peer)]
        tell(f"{side}; peer: {peer}", "ms", *medians, load=round(os.getloadavg()[0], 1))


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
        bundle = create_bundle(files)
        own = {"pod": partial(in_pod, kube)}
        peers = {"runc": partial(in_runc, bundle)}
        if shutil.which("mkfs.erofs"):
            kube.apply(GVISOR)
            own["gVisor pod"] = partial(in_pod, kube, runtimeClassName="gvisor")
            peers["sandbox actor"] = partial(in_sandbox_actor, files)
            peers["SandboxRuntime"] = partial(in_local_sandbox, sandbox.SandboxRuntime(), files)
        else:
            print("Ray's sandbox is not measured, because mkfs.erofs is missing", file=sys.stderr)
        # The first round unpacks the images, and is not counted.
        _, *samples = [
            {name: time_phases(create()) for name, create in (own | peers).items()}
            for _ in range(rounds + 1)
        ]
        compare_commands(kube, bundle, 4 * rounds)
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
