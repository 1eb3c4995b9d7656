"""The Ray job of test_episodes.py: `episodes.py COUNT SEED`, in a directory that all hosts share.

Workers are killed and tasks are cancelled at random moments. Each kind of fault also gets a
witness: an additional episode whose command is known to be running when the fault is injected.
"""

from __future__ import annotations

import collections
import contextlib
import hashlib
import os
import random
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import ray
from ray.exceptions import TaskCancelledError, WorkerCrashedError

import raykube

IMAGE = "redis:7-alpine"
IDLE = "sleep 98765"
SHARED = Path(__file__).resolve().parent
HANG_S = 600
"""By default, Ray itself takes 7 minutes to retry the tasks of a silent host."""
SUBMITTED = 12
"""Twice the hosts' CPUs, so that Ray's queue is never empty."""
RIGHT, CANCELLED, KILLED = "right", "cancelled", "killed"
LOST = "infrastructure: NodeLost"
UNREACHABLE = "infrastructure: NodeUnreachable"
SIZES = [{"cpu": 1}] * 4 + [{"cpu": 1, "memory": "64Mi"}, {"cpu": 2}, {}, {}]


def expect(actual: object, expected: object) -> None:
    assert actual == expected, f"wrong answer: {actual!r:.300}, expected {expected!r:.300}"


def arithmetic(pod: raykube.Pod, number: int) -> None:
    result = pod.exec("read n; sleep 0.2; echo $((n * n))", stdin=f"{number}\n")
    expect((result.returncode, result.stdout), (0, b"%d\n" % number**2))


def failure(pod: raykube.Pod, number: int) -> None:
    code = 1 + number % 255
    result = pod.exec(f"echo {number} >&2; exit {code}")
    expect((result.returncode, result.stderr), (code, b"%d\n" % number))


def own_kill(pod: raykube.Pod, number: int) -> None:
    for ending in ("exit 137", "kill -9 $$"):
        result = pod.exec(f"echo {number}; {ending}")
        expect((result.returncode, result.stdout), (137, b"%d\n" % number))


def timeout(pod: raykube.Pod, _number: int) -> None:
    with contextlib.suppress(subprocess.TimeoutExpired):
        expect(pod.exec(IDLE, timeout_s=0.5), "a timeout")


def files(pod: raykube.Pod, number: int) -> None:
    content = random.Random(number).randbytes(300_000)
    pod.write_file("/tmp/in", content)
    expect(pod.exec("sha256sum </tmp/in >/tmp/out").returncode, 0)
    expect(pod.read_file("/tmp/out")[:64].decode(), hashlib.sha256(content).hexdigest())


def directories(pod: raykube.Pod, number: int) -> None:
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "in").mkdir()
        Path(directory, "in/a").write_text(str(number))
        pod.upload(f"{directory}/in", "/tmp/work")
        expect(pod.exec("cat a a >b", cwd="/tmp/work").returncode, 0)
        pod.download("/tmp/work", f"{directory}/out")
        expect(Path(directory, "out/b").read_text(), f"{number}{number}")


def background(pod: raykube.Pod, number: int) -> None:
    server = f"read n </tmp/request; echo noise; echo $((n + 1)) >/tmp/response; {IDLE}"
    expect(pod.exec(f"mkfifo /tmp/request /tmp/response; ({server}) &").returncode, 0)
    result = pod.exec(f"echo {number} >/tmp/request; cat /tmp/response")
    expect((result.returncode, result.stdout), (0, b"%d\n" % (number + 1)))


def exactly_once(pod: raykube.Pod, _number: int) -> None:
    for count in (1, 2, 3):
        result = pod.exec("echo >>/tmp/runs; wc -l </tmp/runs")
        expect((result.returncode, result.stdout), (0, b"%d\n" % count))


KINDS = [arithmetic, failure, own_kill, timeout, files, directories, background, exactly_once]


def record_attempt(name: object) -> bool:
    """Return whether this is an episode's first attempt."""
    with (SHARED / f"attempts/{name}").open("a") as attempts:
        attempts.write(".")
    return count_attempts(name) == 1


def count_attempts(name: object) -> int:
    path = SHARED / f"attempts/{name}"
    return path.stat().st_size if path.exists() else 0


def record_failure(subject: str, error: Exception) -> None:
    """Save the end of an error for the test's summary line, which survives a truncated log."""
    text = " ".join(str(error).split())[-300:]
    (SHARED / f"failure-{subject}").write_text(f"{subject}: {type(error).__name__}: {text}")


def kill_worker() -> None:
    os.kill(os.getpid(), signal.SIGKILL)


@ray.remote
def episode(kube: raykube.Cluster, number: int, size: dict[str, Any], kill_after_s: float) -> None:
    killer = threading.Timer(kill_after_s, kill_worker)
    if record_attempt(number) and kill_after_s:
        killer.start()
    try:
        with kube.run(IMAGE, IDLE, **size) as pod:
            KINDS[number % len(KINDS)](pod, number)
    finally:
        killer.cancel()


@ray.remote
def witness(kube: raykube.Cluster, name: str, options: dict[str, Any]) -> None:
    def kill_on_request() -> None:
        wait_until((SHARED / "kill").exists, "the request to kill this worker")
        kill_worker()

    gate = "touch /tmp/running; until [ -e /tmp/go ]; do sleep 0.3; done"
    if not record_attempt(name):
        gate = "true"
    elif name == "kill":
        threading.Thread(target=kill_on_request, daemon=True).start()
    with kube.run(IMAGE, IDLE, labels={"witness": name}, **options) as pod:
        result = pod.exec(f"echo before; {gate}; echo after")
        expect((result.returncode, result.stdout), (0, b"before\nafter\n"))


def wait_until(condition: Callable[[], Any], subject: str, period_s: float = 0.3) -> Any:
    deadline_s = time.monotonic() + HANG_S
    while not (result := condition()):
        assert time.monotonic() < deadline_s, f"timed out waiting for {subject}"
        time.sleep(period_s)
    return result


def outcome_of(task: Any) -> str:
    """Classify an episode's end. A wrong answer, a hang and any other error are raised."""
    try:
        ray.get(task, timeout=HANG_S)
    except raykube.InfrastructureError as error:
        return f"infrastructure: {error.reason}"
    except TaskCancelledError:
        return CANCELLED
    except WorkerCrashedError:
        return KILLED
    return RIGHT


class Job:
    def __init__(self, kube: raykube.Cluster, seed: int) -> None:
        self.kube = kube
        self.seed = seed
        self.outcomes: list[str] = []

    def run_episode(self, number: int) -> None:
        rng = random.Random(f"{self.seed}/{number}")
        [fault] = rng.choices(["", "kill", "cancel", "force"], [88, 4, 4, 4])
        delay_s = rng.expovariate(2)  # Many faults then hit a pod's creation.
        size = rng.choice(SIZES)
        task = episode.remote(self.kube, number, size, delay_s if fault == "kill" else 0)
        try:
            if fault in ("cancel", "force"):
                wait_until(lambda: count_attempts(number), f"episode {number}", 0.02)
                time.sleep(delay_s)
                ray.cancel(task, force=fault == "force")
            outcome = outcome_of(task)
            assert fault or outcome not in (CANCELLED, KILLED), outcome
        except Exception as error:
            print(f"FAILED: episode {number}, {size}, fault {fault!r}: {error}")
            record_failure(f"episode {number}", error)
            outcome = "FAILED"
        self.outcomes.append(outcome)

    def start_witness(self, name: str, node: str) -> Any:
        if not node:
            return witness.remote(self.kube, name, {"cpu": 1})
        # The task must survive the pod's host in order to report the error.
        on_head = witness.options(num_cpus=0, resources={"node:__internal_head__": 0.01})
        return on_head.remote(self.kube, name, {"spec": {"nodeName": node}})

    @contextlib.contextmanager
    def witnessed(self, name: str, *expected: str, node: str = "") -> Iterator[tuple[Any, Any]]:
        """Yield a task and its pod during a command. Then check the outcome and the clean-up."""
        task = self.start_witness(name, node)

        def find_pods() -> list[Any]:
            return self.kube.list("pods", selector=f"witness={name}")

        pod_name = wait_until(find_pods, f"the witness of {name}")[0]["metadata"]["name"]
        self.kube.wait_ready("pod", pod_name, timeout_s=HANG_S)
        pod = self.kube.pod(pod_name)
        pod.exec("until [ -e /tmp/running ]; do sleep 0.1; done", timeout_s=HANG_S, check=True)
        start_s = time.monotonic()
        finished = len(self.outcomes)
        yield task, pod
        outcome = outcome_of(task)
        print(f"{name} after {finished} episodes: {outcome} in {time.monotonic() - start_s:.0f} s")
        assert outcome in expected, f"the witness of {name} expected {expected}"
        self.kube.wait_gone("pod", pod_name, timeout_s=HANG_S)

    def kill_a_worker(self) -> None:
        with self.witnessed("kill", RIGHT):
            (SHARED / "kill").touch()
        expect(count_attempts("kill"), 2)

    def cancel_tasks(self) -> None:
        with self.witnessed("cancel", CANCELLED) as (task, _):
            ray.cancel(task)
        with self.witnessed("force", CANCELLED, KILLED) as (task, _):
            ray.cancel(task, force=True)

    def kill_the_api_server(self) -> None:
        with self.witnessed("api-server", RIGHT) as (_, pod):
            with self.kube.without("api-server-0"):
                pass
            # The witness deletes its pod as soon as the file exists.
            with contextlib.suppress(raykube.InfrastructureError):
                pod.exec("touch /tmp/go")

    def drain_a_host(self) -> None:
        with self.witnessed("drain", "infrastructure: Drained", node="node-1"):
            (SHARED / "drain").touch()

    def lose_a_host(self) -> None:
        with self.witnessed("loss", LOST, UNREACHABLE, node="node-2") as (task, _):
            start_s = time.monotonic()
            (SHARED / "loss").touch()
            wait_until((SHARED / "loss-injected").exists, "the loss of the host")
            # The scheduler keeps binding pods to a silent node for some time.
            expect(outcome_of(self.start_witness("late", "node-2")), LOST)
            # A command gives up after 120 s. The cluster can take longer to notice the loss,
            # because each new leader of the controller manager restarts the node's grace period.
            if time.monotonic() - start_s < 100:
                expect(outcome_of(task), LOST)

    def run(self, count: int) -> None:
        faults = [
            self.kill_a_worker,
            self.cancel_tasks,
            self.kill_the_api_server,
            self.drain_a_host,
            self.lose_a_host,
        ]
        pool = ThreadPoolExecutor(SUBMITTED)
        episodes = []
        try:
            # Each fault has its own batch, so that even a small run has episodes left for it.
            for index, inject in enumerate(faults):
                batch = range(index, count, len(faults))
                episodes += [pool.submit(self.run_episode, number) for number in batch]
                inject()
                episodes[-SUBMITTED:][0].result()
            for each in episodes:
                each.result()
        finally:
            pool.shutdown(wait=False, cancel_futures=True)


def has_no_reservations() -> bool:
    states = {group["state"] for group in ray.util.placement_group_table().values()}
    return states <= {"REMOVED"}


def main(count: int, seed: int) -> None:
    (SHARED / "attempts").mkdir()
    ray.init(log_to_driver=False)
    job = Job(raykube.up(nodes="auto", members=1), seed)
    start_s = time.monotonic()
    job.run(count)
    outcomes = collections.Counter(job.outcomes)
    retried = sum(count_attempts(number) > 1 for number in range(count))
    print(f"{dict(outcomes)}, {retried} retried by Ray, {time.monotonic() - start_s:.0f} s")
    assert outcomes.total() == count
    assert not outcomes["FAILED"]
    # Each of the three faults of the cluster may fail the episodes that are in flight.
    failures = count - outcomes[RIGHT] - outcomes[CANCELLED] - outcomes[KILLED]
    assert failures <= 3 * SUBMITTED
    assert outcomes[RIGHT] > count / 2
    # The job is still running, so its exit cannot be the cause of the clean-up.
    wait_until(lambda: not job.kube.list("pods", "default"), "the deletion of all pods")
    wait_until(has_no_reservations, "the removal of all reservations")


if __name__ == "__main__":
    try:
        main(int(sys.argv[1]), int(sys.argv[2]))
    except Exception as error:
        record_failure("job", error)
        raise
