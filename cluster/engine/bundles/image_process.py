"""Merges a container's command, environment, user and working directory with its image's."""

from __future__ import annotations

import os
import signal
import sys
from typing import Any

from cluster.engine.images.local import UnpackedImage
from cluster.engine.interface.containers import ContainerSpec, RuntimeFailure
from cluster.engine.interface.users import refuse_root
from cluster.machinery.image_names import HOST_NAME

_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


def of(spec: ContainerSpec, image: UnpackedImage | None) -> dict[str, Any]:
    """Combine a container's command, environment, user and working directory with its image's.

    `image` is None for a container that runs on the host's files. Raises RuntimeFailure.
    """
    # Upstream's kubelet passes on only the user of `USER user:group`, so the group has no effect.
    user = image.config.user.partition(":")[0] if image is not None else ""
    refuse_root(spec, user)
    if image is None:
        return _on_host(spec)
    config = image.config
    words = list(spec.command) or list(config.entrypoint)
    words += spec.args if spec.command or spec.args else config.command
    if not words:
        raise RuntimeFailure("CreateContainerError", "no command specified")
    own = dict(each.partition("=")[::2] for each in config.env)
    return {
        "layers": list(image.layers),
        "image_lock": image.lock_path,
        "image_id": image.reference,
        "command": words,
        "env": _default_environment(spec) | own | dict(spec.env),
        "cwd": spec.working_dir or config.working_dir,
        "user": user,
        "stop_signal": stop_signal(config.stop_signal),
    }


def _default_environment(spec: ContainerSpec) -> dict[str, str]:
    environment = {"PATH": _PATH, "HOSTNAME": spec.hostname}
    if spec.tty:
        environment["TERM"] = "xterm"
    return environment


def volumes(spec: ContainerSpec, image: UnpackedImage | None) -> list[str]:
    """Return the VOLUME paths of an image that are not inside a volume of the pod."""
    if image is None:
        return []
    covered = tuple(f"{mount.target.rstrip('/')}/" for mount in spec.mounts)
    paths = {os.path.normpath(f"/{each.lstrip('/')}") for each in image.config.volumes} - {"/"}
    return sorted(path for path in paths if not f"{path}/".startswith(covered))


def stop_signal(name: str) -> int:
    """Parse a STOPSIGNAL such as SIGQUIT, QUIT, 3 or SIGRTMIN+3. The default is SIGTERM."""
    if name.isdecimal():
        return int(name) if int(name) in signal.valid_signals() else signal.SIGTERM
    word, _, offset = name.upper().removeprefix("SIG").partition("+")
    found = getattr(signal, f"SIG{word}", None) if word else None
    if not isinstance(found, signal.Signals) or (offset and not offset.isdecimal()):
        return signal.SIGTERM
    return found + int(offset or 0)


def _on_host(spec: ContainerSpec) -> dict[str, Any]:
    if not spec.command and spec.image.partition(":")[0] == HOST_NAME:
        text = f"{HOST_NAME} has no entry point: give the container a `command`"
        raise RuntimeFailure("CreateContainerError", text)
    if not spec.command:
        raise RuntimeFailure(
            "CreateContainerError",
            "the image is missing (the container would run on the host's file system), so its "
            "entry point is unknown: load it with `raykube images load`, or give the container a "
            "`command`",
        )
    # The node's own PATH may lack the system's directories.
    directories = [*os.get_exec_path(), os.path.join(sys.prefix, "bin"), *_PATH.split(":")]
    path = ":".join(dict.fromkeys(directories))
    home = "/" if spec.uid else "/root"
    return {
        "command": [*spec.command, *spec.args],
        "env": _default_environment(spec) | {"PATH": path, "HOME": home} | dict(spec.env),
        "cwd": spec.working_dir,
    }
