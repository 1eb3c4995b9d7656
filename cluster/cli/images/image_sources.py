"""Exports images from the local Docker or containerd as archives, for `raykube images load`."""

from __future__ import annotations

import asyncio
import difflib
import os
import shutil
import subprocess
from collections.abc import Iterable
from typing import IO, Any

from cluster.cli.errors import CommandError
from cluster.kubelet.runtimes.docker.engine import Engine, EngineError
from cluster.kubelet.runtimes.docker.images import tagged
from cluster.machinery.image_names import InvalidName, parse


def save(kind: str, name: str, file: IO[bytes]) -> None:
    """Export the named image from `kind` (docker or containerd) to `file`. Raises CommandError."""
    if kind == "docker":
        asyncio.run(_from_docker(name, file))
    else:
        _from_containerd(name, file)


async def _from_docker(name: str, file: IO[bytes]) -> None:
    engine = Engine(_docker_socket())
    try:
        async with engine.open("GET", "/images/get", {"names": tagged(name)}) as response:
            while piece := await response.chunk():
                file.write(piece)
    except EngineError as error:
        if not error.is_unknown_id:
            hint = (
                "check that Docker runs and that you have access, or set DOCKER_HOST=unix:///PATH"
            )
            raise CommandError(str(error), hint=hint) from None
        here = await engine.call("GET", "/images/json")
        raise _missing("Docker", name, _tags(here)) from None


def _tags(images: Iterable[dict[str, Any]]) -> list[str]:
    return [tag for image in images for tag in image.get("RepoTags") or ()]


def _docker_socket() -> str:
    """Find the Docker socket as the `docker` command does, ignoring Docker contexts."""
    if given := os.environ.get("DOCKER_HOST"):
        if given.startswith("unix://"):
            return given
        hint = "docker save NAME -o image.tar, then raykube images load image.tar"
        raise CommandError(f"DOCKER_HOST={given} is not a local Unix socket", hint=hint)
    own = os.environ.get("XDG_RUNTIME_DIR", "/run/user/none")
    places = ["/var/run/docker.sock", f"{own}/docker.sock"]
    places.append(os.path.expanduser("~/.docker/run/docker.sock"))
    return next((path for path in places if os.path.exists(path)), places[0])


def _from_containerd(name: str, file: IO[bytes]) -> None:
    """Export an image with `ctr`, which honours CONTAINERD_ADDRESS and CONTAINERD_NAMESPACE."""
    if not shutil.which("ctr"):
        raise CommandError("containerd's command ctr is not on PATH", hint="install containerd")
    address = os.environ.get("CONTAINERD_ADDRESS", "").removeprefix("unix://")
    if address and not os.path.exists(address):  # ctr would wait 10 s for the socket to appear.
        hint = "check that containerd runs, that you have access, and CONTAINERD_ADDRESS"
        raise CommandError(f"containerd: cannot find the socket {address}", hint=hint)
    wanted, here = _full(name), []
    for namespace in _namespaces():
        names = _ctr("-n", namespace, "images", "ls", "-q").split()
        if wanted in names:
            _ctr("-n", namespace, "images", "export", "-", wanted, output=file)
            return
        here += names
    raise _missing("containerd", name, here)


def _full(name: str) -> str:
    try:
        return str(parse(name))
    except InvalidName as error:
        raise CommandError(str(error)) from None


def _namespaces() -> list[str]:
    given = os.environ.get("CONTAINERD_NAMESPACE")
    return [given] if given else _ctr("namespaces", "ls", "-q").split()


def _ctr(*arguments: str, output: IO[bytes] | None = None) -> str:
    done = subprocess.run(
        ["ctr", *arguments], stdout=output or subprocess.PIPE, stderr=subprocess.PIPE, check=False
    )
    if done.returncode:
        hint = "check that containerd runs and that you have access, or set CONTAINERD_ADDRESS"
        said = done.stderr.decode(errors="replace").strip()
        raise CommandError(f"containerd: {said}", hint=hint)
    return (done.stdout or b"").decode()


def _missing(where: str, name: str, here: Iterable[str]) -> CommandError:
    found = difflib.get_close_matches(name, sorted(set(here)), 5, 0.4)
    hint = (
        f"available images: {', '.join(found)}"
        if found
        else f"{where} has no image with a similar name"
    )
    return CommandError(f"{where} has no image {name}", hint=hint)
