"""Runs the OCI hooks of device drivers, for the built-in executor."""

from __future__ import annotations

import json
import os
import socket
import subprocess
from collections.abc import Callable, Sequence

from cluster.engine.executors.bundle import Bundle, Json
from cluster.engine.system import linux

ON_HOST = ("prestart", "createRuntime", "createContainer")
"""These run in this order, before the pivot: they see the host's files and the mounted rootfs."""
IN_CONTAINER = "startContainer"
KINDS = (*ON_HOST, IN_CONTAINER)
_ERROR_BYTES_MAX = 2048


class Runner:
    """Runs a container's OCI hooks on the host, from a child process that is forked in advance."""

    def __init__(self, bundle: Bundle) -> None:
        self._pid = 0
        if not (listed := _listed(bundle, ON_HOST)):
            return
        self._link, theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self._pid = os.fork()
        if self._pid == 0:
            try:
                linux.close_files_except(theirs.fileno())
                container_pid = int(theirs.recv(16))
                for hook in listed:
                    _run(hook, _state(bundle, "creating", container_pid))
            except BaseException as failure:
                theirs.send(str(failure).encode()[:_ERROR_BYTES_MAX])
            finally:
                os._exit(0)
        theirs.close()

    def run(self, container_pid: int) -> None:
        """Run the hooks on the host and wait for them. Raises OSError if a hook fails."""
        if not self._pid:
            return
        self._link.send(str(container_pid).encode())
        error = self._link.recv(_ERROR_BYTES_MAX)
        os.waitpid(self._pid, 0)
        if error:
            raise OSError(error.decode(errors="replace"))


def run_in_container(bundle: Bundle, drop_privileges: Callable[[], None]) -> None:
    """Run the `startContainer` hooks without privileges, because they come from the image."""
    for hook in _listed(bundle, [IN_CONTAINER]):
        _run(hook, _state(bundle, "created", os.getpid()), drop_privileges)


def _listed(bundle: Bundle, kinds: Sequence[str]) -> list[Json]:
    hooks = bundle.config["hooks"]
    return [hook | {"kind": kind} for kind in kinds for hook in hooks.get(kind, ())]


def _state(bundle: Bundle, status: str, pid: int) -> Json:
    state = {"ociVersion": bundle.config["ociVersion"], "id": bundle.record["id"]}
    return state | {"status": status, "pid": pid, "bundle": bundle.folder}


def _run(hook: Json, state: Json, before: Callable[[], None] | None = None) -> None:
    what = f"{hook['kind']} hook {hook['path']}"
    try:
        done = subprocess.run(
            hook.get("args") or [hook["path"]],
            executable=hook["path"],
            env=dict(text.partition("=")[::2] for text in hook.get("env") or ()),
            input=json.dumps(state).encode(),
            capture_output=True,
            timeout=hook.get("timeout") or None,
            check=False,
            preexec_fn=before,
        )
    except subprocess.TimeoutExpired:
        raise OSError(f"{what} timed out after {hook['timeout']} s") from None
    except (OSError, subprocess.SubprocessError) as error:
        raise OSError(f"{what}: {error}") from None
    if done.returncode:
        output = (done.stderr or done.stdout).decode(errors="replace").strip()[-1000:]
        raise OSError(f"{what}: exit status {done.returncode}: {output}")
