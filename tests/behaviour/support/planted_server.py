"""Correct and planted servers for every kind of workload, in one process, and their client.

An endpoint is `HOST/BEHAVIOUR`. A planted server misbehaves after a restart or a partition.
"""

from __future__ import annotations

import contextlib
import copy
import json
import os
import signal
import socket
import socketserver
import threading
import time
from functools import partialmethod
from pathlib import Path
from typing import Any

PORT, SLOW_S, TIMEOUT_S = 7000, 3.0, 15.0
CORRECT = ("correct", "slow", "replicated")
PLANTED = ("forgetful", "read-only", "stuck", "stale", "duplicating", "slow-forgetful")


def execute(data: dict[str, Any], owner: str, function: str, key: Any, *values: Any) -> Any:
    match function:
        case "add" | "append":
            data.setdefault(key, []).append(values[0])
        case "members":
            return [*data.get(key, ())]
        case "read":
            return data.get(key)
        case "write" | "cas":
            if function == "cas" and data.get(key) != values[0]:
                return False
            data[key] = values[-1]
        case "acquire":
            return data.setdefault(key, owner) == owner
        case "release" if data.get(key) == owner:
            del data[key]
        case "transact":
            return [execute(data, owner, f.replace("read", "members"), *rest) for f, *rest in key]
    return True


class Store:
    def __init__(self, behaviour: str, directory: Path) -> None:
        self._behaviour, self._path = behaviour, directory / behaviour
        self._lock, self._ready_s = threading.Lock(), 0.0
        self._data: dict[str, Any] = {}
        self._snapshot: dict[str, Any] | None = None
        if self._path.exists():
            for request in self._log():
                execute(self._data, *request)
            self.disturb()
        self._file = os.open(self._path, os.O_WRONLY | os.O_CREAT | os.O_APPEND | os.O_DSYNC)

    def _log(self) -> list[Any]:
        return [json.loads(line) for line in self._path.read_text().splitlines()]

    def disturb(self) -> None:
        with self._lock:
            self._snapshot, self._ready_s = copy.deepcopy(self._data), time.time() + SLOW_S
            if "forgetful" in self._behaviour:
                self._data.clear()
            for owner, function, key, *values in (
                self._log() if self._behaviour == "duplicating" else ()
            ):
                if function == "release":
                    self._data.pop(key, None)
                elif function not in ("cas", "acquire"):
                    execute(self._data, owner, function, key, *values)

    def serve(self, is_replica: bool, *request: Any) -> Any:
        _, function, key, *_ = request
        is_read = function in ("read", "members")
        is_read |= function == "transact" and all(step[0] == "read" for step in key)
        defect = "" if self._snapshot is None else self._behaviour
        if "slow" in self._behaviour and not is_read:
            self._ready_s = self._ready_s or time.time() + SLOW_S
            if time.time() < self._ready_s:
                raise OSError("still starting")
        if defect == "stuck":
            time.sleep(TIMEOUT_S)
            raise TimeoutError("stuck")
        if not is_read and (is_replica or defect == "read-only"):
            raise OSError("read-only")
        with self._lock:
            if defect == "stale" and (is_read or function == "acquire"):
                return execute(self._snapshot if is_read else {}, *request)
            result = execute(self._data, *request)
            if result and not is_read:
                os.write(self._file, json.dumps(request).encode() + b"\n")
            return result


class Client:
    def __init__(self, endpoint: str) -> None:
        self._host, _, self._path = endpoint.partition("/")
        self._owner, self._locks = os.urandom(8).hex(), set[str]()

    def _call(self, function: str, *arguments: Any) -> Any:
        if function == "acquire":
            self._locks.add(arguments[0])
        with socket.create_connection((self._host, PORT), 1) as server:
            server.settimeout(TIMEOUT_S)
            request = [self._path, self._owner, function, *arguments]
            server.sendall(json.dumps(request).encode() + b"\n")
            error, result = json.loads(server.makefile().readline())
        if error:
            raise OSError(error)
        return result

    add, members = partialmethod(_call, "add"), partialmethod(_call, "members")
    read, write = partialmethod(_call, "read"), partialmethod(_call, "write")
    cas, transact = partialmethod(_call, "cas"), partialmethod(_call, "transact")
    acquire, release = partialmethod(_call, "acquire"), partialmethod(_call, "release")

    def close(self) -> None:
        for key in self._locks:
            self.release(key)


def detect_partitions(stores: dict[str, Store]) -> None:
    """Connect to the cluster's own API server. The kernel completes that even on a busy host."""
    was_connected = False
    while True:
        try:
            socket.create_connection((os.environ["KUBERNETES_SERVICE_HOST"], 443), 1).close()
            was_connected = True
        except OSError:
            for store in stores.values() if was_connected else ():
                store.disturb()
            was_connected = False
        time.sleep(0.3)


def main() -> None:
    stores = {name: Store(name, Path("/data")) for name in (*CORRECT, *PLANTED)}

    class Handler(socketserver.StreamRequestHandler):
        def handle(self) -> None:
            with contextlib.suppress(ValueError, ConnectionError):
                path, *request = json.loads(self.rfile.readline())
                behaviour, _, role = path.partition("/")
                try:
                    response = "", stores[behaviour].serve(role == "replica", *request)
                except OSError as error:
                    response = str(error), None
                self.wfile.write(json.dumps(response).encode() + b"\n")

    class Server(socketserver.ThreadingTCPServer):
        allow_reuse_address, request_queue_size = True, 200

    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    if os.environ["FAULT"] == "Partition":
        threading.Thread(target=detect_partitions, args=[stores], daemon=True).start()
    Server(("", PORT), Handler).serve_forever()


if __name__ == "__main__":
    main()
