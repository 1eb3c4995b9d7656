"""The client of an uplink, the process that connects a set of namespaces to their host.

A socket belongs to the network namespace in which it was created. The uplink creates sockets on
either side and passes them to its clients, which can then connect from wherever they run.

The uplink listens on an abstract Unix socket on both sides. Unlike a file, such a socket is local
to its host even with a shared home directory. It has no permissions, so each request contains the
secret of the namespaces.
"""

from __future__ import annotations

import contextlib
import hashlib
import json
import os
import signal
import socket
import struct
import subprocess
import time
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

from actors.hosts.child import python_command
from cluster.rootless.namespaces import Namespaces, read

MESSAGE_BYTES_MAX = 1 << 17
_TIMEOUT_S = 120.0
_CREDENTIALS = struct.Struct("iII")


class UplinkDown(ConnectionError):
    """No uplink responds on this host."""


def peer_uid(connection: socket.socket) -> int:
    credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    return int(_CREDENTIALS.unpack(credentials)[1])


@dataclass(frozen=True)
class Uplink:
    """All methods block, and raise OSError."""

    namespaces: Namespaces

    @property
    def address(self) -> str:
        return "\0raykube-uplink-" + hashlib.sha256(self.namespaces.secret.encode()).hexdigest()

    def listen(self) -> socket.socket:
        """Create the uplink's listener in the calling thread's network namespace."""
        listener = socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        listener.bind(self.address)
        listener.listen(socket.SOMAXCONN)
        return listener

    def start(self) -> None:
        """Start the process, which exits with the namespaces. Requests wait until it is ready."""
        command = python_command("cluster.rootless.uplink_server:main")
        detached = [*self.namespaces.enter_as_root, "setsid", "--fork"]
        with self.listen() as listener:
            subprocess.run(
                [*detached, *command, str(listener.fileno())],
                input=json.dumps(asdict(self.namespaces)).encode(),
                stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
                pass_fds=[listener.fileno()], cwd="/", check=False,
            )  # fmt: skip

    def stop(self) -> None:
        """Kill the namespaces' init process, and wait until it and the uplink have exited."""
        deadline_s = time.monotonic() + _TIMEOUT_S
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.namespaces.pid, signal.SIGKILL)
        while self.namespaces.is_alive() or self.is_running():
            if time.monotonic() > deadline_s:
                raise TimeoutError(f"process {self.namespaces.pid} did not exit after SIGKILL")
            time.sleep(0.02)

    def reload(self) -> None:
        """Make a running uplink execute the installed code, and wait until it responds again."""
        with contextlib.suppress(UplinkDown):  # The reload closes the connection.
            self.request("reload")
        self.is_running()

    def is_running(self) -> bool:
        try:
            self.request("status")
        except UplinkDown:
            return False
        return True

    def request(self, verb: str, **arguments: Any) -> Any:
        """Call a handler of `uplink_server.Server`, and return its value or its socket."""
        request = {"secret": self.namespaces.secret, "verb": verb, "arguments": arguments}
        try:
            data, descriptors = self._exchange(json.dumps(request).encode())
        except ConnectionError:
            data, descriptors = b"", []
        if not data:
            raise UplinkDown("the uplink of the cluster's namespaces is not running")
        if descriptors:
            os.set_inheritable(descriptors[0], False)
            return socket.socket(fileno=descriptors[0])
        response = json.loads(data)
        if "error" in response:
            raise (socket.gaierror if verb == "resolve" else OSError)(*response["error"])
        return response["value"]

    def _exchange(self, request: bytes) -> tuple[bytes, list[int]]:
        with socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET) as connection:
            connection.settimeout(_TIMEOUT_S)
            connection.connect(self.address)
            if peer_uid(connection) != os.geteuid():
                raise ConnectionRefusedError  # Any user can take the name after the uplink exits.
            connection.send(request)
            return socket.recv_fds(connection, MESSAGE_BYTES_MAX, 1)[:2]

    def new_socket(self, family: int, kind: int, *, inside: bool) -> socket.socket:
        created: socket.socket = self.request("socket", family=family, kind=kind, inside=inside)
        return created


def reload_in(directory: str) -> None:
    """Reload the uplink of a cluster's or node's directory, if there is one. Raises OSError."""
    if (own := read(Path(directory))) is not None and own.secret:
        Uplink(own).reload()
