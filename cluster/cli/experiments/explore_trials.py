"""Runs the tasks of an exploration: in the user's cluster, or with --jobs in temporary clusters.

A task is a function of a `Testbed`. It must be picklable, and so must its result.
"""

from __future__ import annotations

import contextlib
import os
import pickle
import shutil
import signal
import socket
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Protocol, TypeVar

from actors import state_files
from cluster.cli.errors import USAGE, CommandError
from cluster.cli.experiments.chaos_commands import take_turn, until_stopped
from cluster.cli.experiments.explored_application import ERRORS, Blueprint, Source, opened
from cluster.compose import ClusterSpec
from cluster.handle.cluster import Cluster
from cluster.lab.chaos import execution
from cluster.lab.chaos.explore import shipment, trial_clusters, trial_program
from cluster.lab.chaos.explore.shipment import LocalFile
from cluster.lab.chaos.explore.start_report import StartReport
from cluster.lab.results import report, runs
from cluster.lab.results.records import Origin, Result
from cluster.lab.search import runners
from cluster.lab.search.trials import Impossible, Stopped
from cluster.lifecycle import startup
from cluster.lifecycle.progress import Event, Progress
from cluster.machinery.meta import Object

T = TypeVar("T")
_ATTEMPTS = 2
"""A host that shuts down stops its trial before Ray notices, so such a trial is run again."""
_STOP_POLL_S = 0.5
_TIMEOUT_S = 3600.0
"""A task that takes this much longer than its experiment is hung."""


class Testbed:
    """A cluster in which one trial at a time creates the application and runs an experiment."""

    def __init__(
        self,
        cluster: Cluster,
        directory: str,
        blueprint: Blueprint,
        progress: Progress,
        *,
        locate: Callable[[str], str] = str,
        has_neighbours: bool = False,
    ) -> None:
        self.cluster, self.directory, self.progress = cluster, directory, progress
        self.locate = locate
        """Returns the path at which this host has a file of the user's host."""
        self.application = blueprint.application(cluster, locate)
        self.is_fresh = False
        """Whether the application exists, and no experiment has run on it."""
        self.results: list[Result] = []
        self._has_neighbours = has_neighbours
        self._start_report = StartReport(cluster, self.application.namespaces, progress)

    def create_application(self) -> None:
        self.progress.detail("creating the application")
        with self._start_report.running():
            self.application.create()
        self.is_fresh = True

    def check_volumes(self) -> None:
        """Warn about volumes that outlive a trial, or refuse them if trials run at once."""
        for volume in self.application.lasting_volumes():
            if self._has_neighbours:
                text = f"concurrent trials would share the data of the volume {volume}"
                raise CommandError(text, hint="use a claim, or leave out --jobs", code=USAGE)
            self.progress.warn(f"the volume {volume} keeps its data between trials")

    def perform(self, request: execution.Request) -> Result:
        self.is_fresh = False
        result = until_stopped(execution.perform(self.directory, request, self.progress.detail))
        self.results.append(result)
        return result

    def complete(self, request: execution.Request) -> Result:
        """Run an experiment. Raises KeyboardInterrupt instead of returning a partial result."""
        result = self.perform(request)
        if result["interrupted"]:
            raise KeyboardInterrupt
        return result


class Trials(Protocol):
    jobs: int
    """The number of threads that may call `run` at once."""

    def run(self, task: Callable[[Testbed], T]) -> T:
        """Return a task's result. Raises ERRORS, CommandError, or Stopped after Ctrl-C."""
        ...

    def abort(self) -> None: ...


@dataclass(frozen=True)
class UserExperiment:
    """The user's experiment, whose images and files the trials need too."""

    document: Object
    directory: str
    duration_s: float


@contextlib.contextmanager
def start(
    spec: ClusterSpec,
    source: Source,
    jobs: int | None,
    progress: Progress,
    experiment: UserExperiment | None = None,
) -> Iterator[Trials]:
    """Build the application's images, and yield the place for its trials. Raises CommandError."""
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    with opened(spec.folder) as cluster:
        if jobs is None:
            place = _in_cluster(cluster, spec, source, progress)
        else:
            place = _in_temporary_clusters(cluster, spec, source, jobs, progress, experiment)
        try:
            with place as trials:
                yield trials
        except Impossible as error:
            raise CommandError(str(error)) from None
        except Stopped:
            raise KeyboardInterrupt from None


@contextlib.contextmanager
def _stopped_on_request(exploration: runs.Run) -> Iterator[None]:
    """Let `raykube chaos stop` act like Ctrl-C within the block."""
    is_finished = threading.Event()

    def watch() -> None:
        while not is_finished.wait(_STOP_POLL_S):
            if exploration.end_file.exists():
                os.kill(os.getpid(), signal.SIGTERM)  # A background job may ignore SIGINT.
                return

    watcher = threading.Thread(target=watch, daemon=True)
    watcher.start()
    try:
        yield
    finally:
        is_finished.set()
        watcher.join()


# ---- in the user's cluster


class _InCluster:
    jobs = 1

    def __init__(self, testbed: Testbed) -> None:
        self._testbed = testbed

    def run(self, task: Callable[[Testbed], T]) -> T:
        try:
            return task(self._testbed)
        except KeyboardInterrupt:
            raise Stopped from None
        finally:
            self._testbed.results.clear()

    def abort(self) -> None:
        """Do nothing, because Ctrl-C has interrupted the only task."""


@contextlib.contextmanager
def _in_cluster(
    cluster: Cluster, spec: ClusterSpec, source: Source, progress: Progress
) -> Iterator[Trials]:
    with take_turn(spec), runs.exploration(spec.folder, has_turn=True) as exploration:
        with _stopped_on_request(exploration):
            blueprint = source.build(cluster, progress)
        testbed = Testbed(cluster, spec.folder, blueprint, progress)
        try:
            with _stopped_on_request(exploration):
                yield _InCluster(testbed)
        finally:
            # A request to stop must not interrupt the cleanup, for which the requester waits.
            testbed.application.delete()


# ---- in temporary clusters


@dataclass
class _Reply:
    host: str
    value: Any = None
    error: Exception | None = None
    events: list[tuple[Event, float]] = field(default_factory=list)
    """The task's progress, with the monotonic time of each event."""
    runs: list[tuple[Result, dict[str, bytes]]] = field(default_factory=list)
    """Each result, which `value` may refer to, with the files of its run."""


@dataclass(frozen=True)
class _RemoteTask:
    """Runs a task in `trial_program`, and collects what the temporary cluster would lose."""

    task: Callable[[Testbed], object]
    blueprint: Blueprint
    has_shipped_files: bool
    has_neighbours: bool

    def __call__(self, directory: str, files: Path) -> _Reply:
        reply = _Reply(socket.gethostname())

        def record(event: Event) -> None:
            if event.kind != "detail":
                reply.events.append((event, time.monotonic()))

        def locate(path: str) -> str:
            return str(files / shipment.shipped_name(path)) if self.has_shipped_files else path

        with opened(directory) as cluster:
            try:
                testbed = Testbed(
                    cluster,
                    directory,
                    self.blueprint,
                    Progress(record),
                    locate=locate,
                    has_neighbours=self.has_neighbours,
                )
                reply.value = self.task(testbed)
                reply.runs = [(each, _take_files(directory, each)) for each in testbed.results]
                _delete_application(testbed)
            except CommandError as error:
                reply.error = error
            except ERRORS as error:  # Not all of these can be pickled.
                reply.error = RuntimeError(str(error))
        return reply


def _delete_application(testbed: Testbed) -> None:
    """Stop the application, since the next trial may use its NFS volume from another cluster."""
    try:
        testbed.application.delete()
    except ERRORS as error:  # The trial's result is still valid.
        testbed.progress.warn(f"failed to delete the application after its trial: {error}")


def _take_files(directory: str, result: Result) -> dict[str, bytes]:
    """Remove a run from a temporary cluster, and return its source and histories."""
    run = runs.directory(directory) / result["run"]
    paths = [*run.glob("*.yaml"), *run.glob("*.jsonl")]
    files = {path.name: path.read_bytes() for path in paths}
    shutil.rmtree(run)
    return files


class _InTemporaryClusters:
    def __init__(
        self,
        runner: runners.Runner,
        directory: str,
        wrap: Callable[[Callable[[Testbed], object]], trial_program.Request],
        progress: Progress,
    ) -> None:
        self._runner, self._directory, self._wrap = runner, directory, wrap
        self._progress, self._printing = progress, threading.Lock()
        self.jobs = runner.jobs

    def run(self, task: Callable[[Testbed], T]) -> T:
        reply = self._call(self._wrap(task))
        self._print(reply)
        if reply.error:
            raise reply.error
        for result, files in reply.runs:
            self._record(result, files)
        value: T = reply.value
        return value

    def _call(self, request: trial_program.Request) -> _Reply:
        attempt = 1
        while True:
            try:
                reply: _Reply = pickle.loads(self._runner.run(request, request.timeout_s))
                return reply
            except Impossible as error:
                if attempt == _ATTEMPTS:
                    raise CommandError(str(error)) from None
                self._progress.warn(f"{error}; repeating the trial")
                attempt += 1

    def _print(self, reply: _Reply) -> None:
        """Print a task's progress in one piece, since that of other tasks would interleave."""
        place = "" if reply.host == socket.gethostname() else f" on {reply.host}"
        started_s: list[float] = []
        with self._printing:
            for event, at_s in reply.events:
                match event.kind:
                    case "started":
                        started_s.append(at_s)
                    case "finished" | "failed":
                        mark = "*" if event.kind == "finished" else "x"
                        elapsed_s = at_s - started_s.pop()
                        self._progress.say(f" {mark} {event.text}  {elapsed_s:.1f} s{place}")
                    case "warning":
                        self._progress.warn(event.text)
                    case _:
                        self._progress.say(event.text)

    def _record(self, result: Result, files: dict[str, bytes]) -> None:
        """Keep a run with those of the user's cluster, and give the result its name there."""
        origin = Origin(
            experiment=result["experiment"],
            description=result["description"],
            cluster=result["cluster"],
            command=result["command"],
            version=result["version"],
            seed=result["seed"],
        )
        with runs.begin(self._directory, origin, b"", is_copy=True) as run:
            result["run"] = run.name
            for name, content in files.items():
                state_files.write_durable(run.directory / name, content)
            run.finish(result, report.page(result))

    def abort(self) -> None:
        self._runner.abort()


@contextlib.contextmanager
def _in_temporary_clusters(
    cluster: Cluster,
    spec: ClusterSpec,
    source: Source,
    jobs: int,
    progress: Progress,
    experiment: UserExperiment | None,
) -> Iterator[Trials]:
    ray_address = startup.ray_address_of(spec)
    timeout_s = _TIMEOUT_S + (experiment.duration_s if experiment else 0)
    with contextlib.ExitStack() as stack:
        exploration = stack.enter_context(runs.exploration(spec.folder, has_turn=False))
        stack.enter_context(_stopped_on_request(exploration))
        with tempfile.TemporaryFile() as archive:
            # Another exploration of this project could replace its images before they are packed.
            with take_turn(spec):
                blueprint = source.build(cluster, progress)
                documents = [*blueprint.objects, *([experiment.document] if experiment else [])]
                files = _local_files(blueprint, experiment) if ray_address else []
                with progress.step("Packing the images"):
                    shipment.write(archive, cluster, spec, documents, files)
            with progress.step("Connecting to Ray" if ray_address else "Starting the jobs"):
                program = trial_clusters.__name__
                runner = stack.enter_context(
                    runners.start(program, jobs, ray_address, archive, progress.warn)
                )

        def wrap(task: Callable[[Testbed], object]) -> trial_program.Request:
            remote = _RemoteTask(task, blueprint, bool(ray_address), has_neighbours=jobs > 1)
            return trial_program.Request(pickle.dumps(remote), timeout_s)

        stack.enter_context(_aborted_by_signals(runner))
        progress.say(f"Running trials in temporary clusters, {jobs} at a time")
        yield _InTemporaryClusters(runner, spec.folder, wrap, progress)


def _local_files(blueprint: Blueprint, experiment: UserExperiment | None) -> Sequence[LocalFile]:
    hint = "put the files into an image instead of mounting them"
    files = [LocalFile(path, hint, is_verbatim=True) for path in blueprint.mounted_paths()]
    if experiment:
        hint = "move the experiment and its files to a directory of their own"
        files.append(LocalFile(experiment.directory, hint))
    return files


@contextlib.contextmanager
def _aborted_by_signals(runner: runners.Runner) -> Iterator[None]:
    """Make Ctrl-C stop the tasks of all threads, so that the caller keeps its results so far."""
    numbers = signal.SIGINT, signal.SIGTERM
    handlers = {number: signal.signal(number, lambda *_: runner.abort()) for number in numbers}
    try:
        yield
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
