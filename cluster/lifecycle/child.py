"""Runs an operation in a child process, apart from the caller's Ray connection and signals.

The child finds the host and the namespaces in which the operation must run.
"""

from __future__ import annotations

import contextlib
import json
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from actors.hosts.python_environment import child_environment
from actors.hosts.ray_job import leave_ray_job
from cluster.lifecycle import errors, requests
from cluster.lifecycle.progress import Event

_ERROR_CHARACTERS_MAX = 2000


def run(
    home: str,
    name: str,
    request: requests.Request,
    ray_address: str = "",
    listener: Callable[[Event], object] = lambda _event: None,
) -> str:
    """Return a request's result, or raise its LifecycleError. `listener` receives its events."""
    command = [sys.executable, "-P", *requests.arguments(name, request, ray_address)]
    environment = {**child_environment(), "RAYKUBE_HOME": home}
    leave_ray_job(environment)
    outcome: dict[str, Any] = {}
    with tempfile.TemporaryFile("w+", encoding="utf-8", errors="replace") as stderr:
        with subprocess.Popen(
            command,
            env=environment,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=stderr,
        ) as process:
            for message in _messages(process.stdout or ()):
                if "event" in message:
                    listener(Event(**message["event"]))
                else:
                    outcome |= message
        if "result" in outcome:
            return str(outcome["result"])
        if "error" in outcome:
            error_type = getattr(errors, outcome["error"], errors.LifecycleError)
            raise error_type(outcome["message"], hint=outcome["hint"])
        stderr.seek(0)
        cause = stderr.read()[-_ERROR_CHARACTERS_MAX:].strip()
    text = f"{type(request).__name__} exited with code {process.returncode} and no result: {cause}"
    raise errors.LifecycleError(text, hint=f"see `raykube status --name {name}`, then try again")


def _messages(lines: Iterable[bytes]) -> Iterator[dict[str, Any]]:
    for line in lines:
        with contextlib.suppress(ValueError):  # Ray may print to standard output too.
            if isinstance(message := json.loads(line), dict):
                yield message
