"""Reads the application of `raykube chaos explore`: a Compose file, a chart or manifests."""

from __future__ import annotations

import contextlib
import enum
import os
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

from cluster.cli.errors import USAGE, CommandError
from cluster.client import ClientError
from cluster.handle import charts
from cluster.handle.cluster import Cluster
from cluster.handle.commands import CommandFailed
from cluster.handle.manifests import is_kustomization, read_objects
from cluster.lab.chaos.explore.application import Application, namespaces_of
from cluster.lab.chaos.explore.compose_files import images, project
from cluster.lab.chaos.explore.compose_files.application import ComposeApplication
from cluster.lab.chaos.explore.compose_files.project import Project
from cluster.lab.chaos.explore.compose_files.translation import Plan, Untranslatable
from cluster.lab.chaos.explore.dependencies import workloads
from cluster.lifecycle.clients import programs
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.progress import Progress
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

ERRORS = (ApiError, ClientError, LookupError, OSError, RuntimeError, ValueError)


@dataclass(frozen=True)
class Blueprint:
    """An application whose images exist, in a form that can be sent to another host."""

    namespace: str
    objects: Sequence[Object]
    compose: Plan | None = None

    def application(self, cluster: Cluster, locate: Callable[[str], str]) -> Application:
        if self.compose is None:
            return Application(cluster, self.objects, self.namespace)
        return ComposeApplication(cluster, self.compose, self.namespace, locate)

    def mounted_paths(self) -> list[str]:
        """Return the files and directories of this host that the containers get copies of."""
        services = self.compose.services.values() if self.compose else ()
        replicas = (replica for service in services for replica in service.replicas)
        sources = {copy.source for replica in replicas for copy in replica.copies}
        return sorted(filter(os.path.exists, sources))


@dataclass(frozen=True)
class Source:
    name: str
    namespace: str
    objects: Sequence[Object] = ()
    compose: Project | None = None

    @property
    def namespaces(self) -> set[str]:
        return namespaces_of(self.objects, self.namespace)

    def build(self, cluster: Cluster, progress: Progress) -> Blueprint:
        """Build or pull the images of a Compose file. Raises ERRORS."""
        if self.compose is None:
            return Blueprint(self.namespace, self.objects)
        plan = self.compose.translate(images.obtain(cluster, self.compose, progress))
        return Blueprint(self.namespace, plan.objects, plan)


class Reader(enum.Enum):
    """The program that turns an application's files into objects."""

    HELM = "helm"
    COMPOSE = "docker-compose"
    KUSTOMIZE = "kubectl"


def reader_of(path: Path) -> Reader | None:
    """Choose the reader of an application. Plain manifests need none. Raises OSError."""
    if charts.is_chart(path):
        return Reader.HELM
    if project.is_project(path):
        return Reader.COMPOSE
    if is_kustomization(path):
        return Reader.KUSTOMIZE
    return None


def download_reader(path: Path, progress: Progress) -> None:
    """Download the program that reads an application, unless it is installed."""
    try:
        if reader := reader_of(path):
            programs.obtain(reader.value, progress)
    except (OSError, LifecycleError) as error:
        # The command may yet be forwarded to a host that has the program.
        progress.warn(str(error))


def read_source(
    path: Path, namespace: str, progress: Progress, *, is_alone: bool, named: Collection[str] = ()
) -> Source:
    """Read an application, and choose a namespace if it has none. Raises CommandError.

    `is_alone` means that the file was copied here without the rest of its directory.
    `named` has the namespaces in which a replayed experiment expects the application.
    """
    try:
        reader = reader_of(path)
        if reader is Reader.COMPOSE:
            if is_alone:
                hint = "run the command on the host that has the cluster's directory"
                raise CommandError(f"{path} needs the other files of its project", hint=hint)
            compose = project.read(path, progress)
            namespace = namespace or _choose_namespace(compose.name, named)
            return Source(compose.name, namespace, compose=compose)
    except Untranslatable as error:
        hint = "remove these keys, or reset them with `!reset` in compose.override.yaml"
        raise CommandError(str(error), hint=hint, code=USAGE) from None
    except (OSError, ValueError) as error:
        raise CommandError(str(error), code=USAGE) from None
    name = path.resolve().stem
    if reader is Reader.HELM:
        namespace = namespace or _choose_namespace(name, named)
    objects = read_manifests(path, namespace)
    if not any(meta.namespace(obj) or obj["kind"] == "Namespace" for obj in objects):
        namespace = namespace or _choose_namespace(name, named)
    return Source(name, namespace, [*map(workloads.labelled, objects)])


def _choose_namespace(application: str, named: Collection[str]) -> str:
    default = workloads.dns_label(f"explore-{application}")
    if not named or default in named:
        return default
    if len(named) > 1:
        text = f"the replayed experiment names the namespaces {', '.join(sorted(named))}"
        raise CommandError(text, hint="pass the application's with --namespace", code=USAGE)
    return min(named)


def read_manifests(path: Path, namespace: str) -> list[Object]:
    try:
        if not charts.is_chart(path):
            objects = read_objects(path)
        elif namespace:
            objects = charts.render(path, "", namespace, {})
        else:
            raise ValueError(f"the chart {path} needs a new namespace; pass one with --namespace")
    except (OSError, ValueError, CommandFailed) as error:
        raise CommandError(str(error), code=USAGE) from None
    has_experiment = any(obj["kind"] == "Experiment" for obj in objects)
    objects = [obj for obj in objects if obj["kind"] != "Experiment"]
    if not objects:
        hint = "name the application of an experiment with -f" if has_experiment else ""
        raise CommandError(f"{path} has no objects of an application", hint=hint, code=USAGE)
    if unnamed := [obj for obj in objects if "name" not in obj["metadata"]]:
        text = f"{path}: a {unnamed[0]['kind']} has no name, so a trial could not delete it"
        raise CommandError(text, hint="replace generateName with name", code=USAGE)
    return objects


@contextlib.contextmanager
def opened(directory: str) -> Iterator[Cluster]:
    """Yield a handle on the cluster, and turn the errors of the block into CommandError."""
    try:
        with contextlib.closing(Cluster(Path(directory, "kubeconfig"), None)) as cluster:
            yield cluster
    except ERRORS as error:
        raise CommandError(f"failed to explore the application: {error}") from error
