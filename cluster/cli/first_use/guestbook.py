"""`raykube demo`: runs the guestbook example, and checks its page from the host's network."""

from __future__ import annotations

import contextlib
import http.client
import os
import shlex
import subprocess
import sys
import time

import click

from actors.hosts import python_environment
from cluster.cli.errors import NOT_READY, USAGE, CommandError
from cluster.cli.first_use import example_files
from cluster.cli.progress import Progress
from cluster.client import ClientError
from cluster.handle.cluster import Cluster
from cluster.handle.manifests import read_objects
from cluster.lifecycle import create
from cluster.lifecycle.directory import clusters, kubeconfig, user_kubeconfig
from cluster.machinery import meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

_FRONT_END = "guestbook"
_FIRST_OBJECT = "ConfigMap guestbook-code"
"""This object is applied first, so it identifies an earlier run of the demo."""
_RESPONSES = 20
"""After a restart, the pods' status is stale. This many responses in a row cover all replicas."""


def run(name: str, node_port: int | None, wait_s: float) -> None:
    if wait_s <= 0:
        raise CommandError("--wait must be positive, such as 5m", code=USAGE)
    objects = read_objects(example_files.directory() / example_files.GUESTBOOK)
    _start_cluster(name, wait_s)
    raykube = python_environment.raykube_command()
    kubectl = f"{raykube} kubectl {_kubectl_option(name)}"
    with contextlib.closing(Cluster(clusters.folder(name) / "kubeconfig", None)) as cluster:
        try:
            with Progress().step("Deploying the guestbook"):
                _check_names_are_free(cluster, objects)
                _apply(cluster, objects, node_port)
                url = _wait_until_served(cluster, node_port, time.monotonic() + wait_s)
        except TimeoutError as error:
            text = f"the guestbook is not served after {wait_s:g} s: {error}"
            hint = f"see `{kubectl} describe pods` and `{raykube} doctor`"
            raise CommandError(text, hint=hint, code=NOT_READY) from None
        except (ApiError, ClientError, LookupError) as error:
            hint = f"see `{kubectl} get all`, or use a new cluster with --name"
            raise CommandError(f"failed to deploy the guestbook: {error}", hint=hint) from None
    is_default = name == os.environ.get("RAYKUBE_NAME", "default") == "default"
    option = "" if is_default else f" --name {name}"
    click.echo(f"\nOpen {url}\n")
    click.echo(f"List the pods:\n  {kubectl} get pods")
    click.echo(f"Show the cluster's components:\n  {raykube} status{option}")
    click.echo(f"Delete the cluster:\n  {raykube} down{option}")


def _start_cluster(name: str, wait_s: float) -> None:
    """Start the cluster in a child process, which may re-execute itself in new namespaces."""
    verb = "up" if create.is_name_free(name) else "start"
    arguments = [verb, f"--name={name}", f"--wait={wait_s:f}s"]
    with subprocess.Popen([sys.executable, "-P", "-m", "raykube", *arguments]) as process:
        try:
            process.wait()
        except KeyboardInterrupt:
            process.wait()  # Ctrl-C also reaches the child, which must finish its cleanup.
            raise
    if process.returncode:
        sys.exit(process.returncode)


def _kubectl_option(name: str) -> str:
    """Return the option that selects the cluster, even if it was created with --kubeconfig."""
    context = kubeconfig.context_name(name)
    with contextlib.suppress(OSError, ValueError):
        entries = kubeconfig.read(user_kubeconfig.default_path()).get("contexts") or ()
        if any(entry.get("name") == context for entry in entries):
            return f"--context {context}"
    return shlex.join(["--kubeconfig", str(clusters.folder(name).absolute() / "kubeconfig")])


def _check_names_are_free(cluster: Cluster, objects: list[Object]) -> None:
    """Refuse to overwrite another application. Many tutorials have one named guestbook."""
    existing = [f"{obj['kind']} {meta.name(obj)}" for obj in objects if _exists(cluster, obj)]
    if existing and _FIRST_OBJECT not in existing:
        text = f"the demo would overwrite your {', '.join(existing)} in the namespace default"
        raise CommandError(text, hint="run the demo in a new cluster with --name")


def _exists(cluster: Cluster, obj: Object) -> bool:
    return meta.name(obj) in map(meta.name, cluster.list(obj["kind"], "default"))


def _apply(cluster: Cluster, objects: list[Object], node_port: int | None) -> None:
    for obj in objects:
        if node_port and (obj["kind"], meta.name(obj)) == ("Service", _FRONT_END):
            obj["spec"]["type"] = "NodePort"
            obj["spec"]["ports"][0]["nodePort"] = node_port
        cluster.apply(obj)


def _wait_until_served(cluster: Cluster, node_port: int | None, deadline_s: float) -> str:
    """Return the page's URL. Raises TimeoutError."""
    for deployment in ("guestbook-backend", _FRONT_END):
        try:
            cluster.wait_ready("deployment", deployment, timeout_s=deadline_s - time.monotonic())
        except TimeoutError:
            raise TimeoutError(f"Deployment {deployment} is not ready") from None
    host, port = ("127.0.0.1", node_port) if node_port else cluster.service_address(_FRONT_END)
    url = f"http://[{host}]:{port}/" if ":" in host else f"http://{host}:{port}/"
    while True:
        try:
            for _ in range(_RESPONSES):
                _check_page(host, port)
            return url
        except (OSError, http.client.HTTPException) as error:
            if time.monotonic() > deadline_s:
                raise TimeoutError(f"GET {url}: {error}") from None
        time.sleep(0.2)


def _check_page(host: str, port: int) -> None:
    with contextlib.closing(http.client.HTTPConnection(host, port, timeout=10)) as connection:
        connection.request("GET", "/")
        with connection.getresponse() as response:
            if b"guestbook-backend" not in response.read(1 << 20):
                raise OSError(f"the response (status {response.status}) is not the guestbook")
