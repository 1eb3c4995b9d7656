"""The program in the pods of `raykube doctor --pods`. It needs only Python's standard library.

Without arguments it is a server. Otherwise it runs the steps in its JSON argument, and writes each
step's error, or "", to the container's termination message.
"""

from __future__ import annotations

import contextlib
import http.client
import json
import os
import socket
import ssl
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

PORT = 8471
_PAYLOAD = b"raykube\n" * 8192
"""This fills many packets, and so detects a wrong MTU."""
_ACCOUNT = Path("/var/run/secrets/kubernetes.io/serviceaccount")
_TIMEOUT_S = 5.0
_RETRY_FOR_S = 15.0
_PAUSE_S = 0.5
_ERROR_LENGTH_MAX = 300


def serve() -> None:
    with socket.create_server((os.environ["POD_IP"], PORT)) as server:
        while True:
            with contextlib.suppress(OSError), server.accept()[0] as client:
                client.settimeout(_TIMEOUT_S)
                client.sendall(_PAYLOAD)


def resolve(name: str, expected: str = "") -> None:
    addresses = {str(each[4][0]) for each in socket.getaddrinfo(name, None)}
    if expected and expected not in addresses:
        raise OSError(f"expected {expected}, found {', '.join(addresses)}")


def download(address: str) -> None:
    with socket.create_connection((address, PORT), _TIMEOUT_S) as server:
        if server.makefile("rb").read(len(_PAYLOAD)) != _PAYLOAD:
            raise OSError("the response is incomplete, or comes from another server")


def call_api(address: str) -> None:
    tls = ssl.create_default_context(cafile=_ACCOUNT / "ca.crt")
    token = (_ACCOUNT / "token").read_text(encoding="ascii")
    api = http.client.HTTPSConnection(address, timeout=_TIMEOUT_S, context=tls)
    with contextlib.closing(api):
        api.request("GET", "/api", headers={"Authorization": f"Bearer {token}"})
        response = api.getresponse()
        if response.status != 200:
            raise OSError(f"{response.status} {response.reason}")


def attempt(action: str, *arguments: str) -> str:
    """Return a step's error, or "". It is retried, because nodes learn of a new Service late."""
    deadline_s = time.monotonic() + _RETRY_FOR_S
    while True:
        try:
            _ACTIONS[action](*arguments)
        except (OSError, UnicodeError, http.client.HTTPException) as error:
            if time.monotonic() > deadline_s:
                return (str(error) or repr(error))[:_ERROR_LENGTH_MAX]
            time.sleep(_PAUSE_S)
        else:
            return ""


_ACTIONS: dict[str, Callable[..., None]] = {
    "resolve": resolve,
    "download": download,
    "call_api": call_api,
}

if __name__ == "__main__":
    if len(sys.argv) == 1:
        serve()
    steps = json.loads(sys.argv[1])
    with ThreadPoolExecutor(len(steps)) as threads:
        errors = list(threads.map(lambda step: attempt(*step), steps))
    Path("/dev/termination-log").write_text(json.dumps(errors), encoding="utf-8")
