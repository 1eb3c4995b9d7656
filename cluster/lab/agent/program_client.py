"""Adapts a program that speaks JSON lines to the interface of a client class."""

from __future__ import annotations

import contextlib
import json
import os
import signal
import socket
import subprocess
from functools import partial
from typing import Any

from .sessions import InvalidResponse


class Rejected(Exception):
    """The program reported that the operation had no effect."""


class ProgramClient:
    rejections = (Rejected,)

    def __init__(
        self, command: list[str], timeout_s: float, endpoint: str, /, **options: Any
    ) -> None:
        environment = os.environ | {"ENDPOINT": endpoint, "OPTIONS": json.dumps(options)}
        ours, theirs = socket.socketpair()
        with ours, theirs:
            self._process = subprocess.Popen(
                command, stdin=theirs.fileno(), stdout=theirs.fileno(), env=environment,
                start_new_session=True,
            )  # fmt: skip
            ours.settimeout(timeout_s)
            self._stream = ours.makefile("rwb")

    def __getattr__(self, function: str) -> Any:
        return partial(self._call, function)

    def _call(self, function: str, *arguments: Any) -> Any:
        request = json.dumps({"function": function, "arguments": arguments})
        self._stream.write(request.encode() + b"\n")
        self._stream.flush()
        if not (line := self._stream.readline()):
            raise EOFError("the program has exited; see the log of the client pod")
        try:
            response = json.loads(line)
            outcome = response["outcome"]
        except (ValueError, KeyError, TypeError):
            raise InvalidResponse(
                f"expected a JSON object with an outcome, found {line!r}"
            ) from None
        if outcome == "ok":
            return response.get("result")
        raise (Rejected if outcome == "failed" else OSError)(response.get("error", outcome))

    def close(self) -> None:
        with contextlib.suppress(OSError, subprocess.TimeoutExpired):
            self._stream.close()
            self._process.wait(1)
        if self._process.returncode is None:
            os.killpg(self._process.pid, signal.SIGKILL)
            self._process.wait()
