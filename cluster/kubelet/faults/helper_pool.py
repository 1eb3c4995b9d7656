"""Starts, updates and stops the helper processes that apply faults to containers.

See `helpers.serving` for the protocol.
"""

from __future__ import annotations

import asyncio
import contextlib
import glob
import json
import logging
import os
import socket
import sys
import weakref
from collections.abc import Callable
from dataclasses import dataclass

from actors import state_files
from actors.injection import Evidence
from actors.tasks import Tasks, wait_for
from cluster.engine.containers.launcher import IMPORT_ROOT
from cluster.engine.executors import bundle
from cluster.engine.executors.bundle import Json
from cluster.kubelet.faults import helpers
from cluster.kubelet.faults.helpers.serving import MESSAGE_BYTES_MAX

log = logging.getLogger(__name__)

_RESPONSE_TIMEOUT_S = 20.0
_BOOT = (
    "import runpy, sys; sys.path.insert(0, sys.argv.pop(1)); "
    "runpy.run_module(sys.argv.pop(1), run_name='__main__')"
)


@dataclass(frozen=True)
class Rule:
    """The settings and observed effects of one injected fault in one helper process."""

    key: str
    settings: Json
    observed: Evidence
    warn: Callable[[str], None]


def command(module: str, *arguments: str) -> list[str]:
    """Return the command that runs a module of `helpers`."""
    name = f"{helpers.__name__}.{module}"
    return [sys.executable, "-P", "-c", _BOOT, IMPORT_ROOT, name, *arguments]


def record_path(data_dir: str, pod_uid: str, name: str) -> str:
    """Return the path of a fault helper's state file, which also identifies the helper."""
    return os.path.join(data_dir, "pods", pod_uid, "faults", f"{name}.json")


class _Helper:
    """A handle on one fault helper process. Its methods raise OSError."""

    def __init__(self, path: str) -> None:
        self.path = path
        self.rules: dict[str, Rule] = {}
        self.last_error = ""
        self._response: asyncio.Future[Json] | None = None
        self._link, self._theirs = socket.socketpair(type=socket.SOCK_SEQPACKET)
        self._link.setblocking(False)
        self.exited = asyncio.Event()

    async def run(self) -> None:
        """Start the helper process, and read the fault effects that it reports until it exits."""
        try:
            with self._theirs:
                module = bundle.read(*os.path.split(self.path))["helper"]
                process = await asyncio.create_subprocess_exec(
                    *command(module, self.path),
                    stdin=self._theirs.fileno(),
                    stdout=asyncio.subprocess.DEVNULL,
                    start_new_session=True,
                )
            await process.wait()  # The helper detaches.
            loop = asyncio.get_running_loop()
            while message := await loop.sock_recv(self._link, MESSAGE_BYTES_MAX):
                self._receive(json.loads(message))
        except (OSError, ValueError) as error:
            self.last_error = self.last_error or str(error)
        finally:
            self._link.close()
            self.exited.set()
            self._receive({"error": self.last_error or "the helper process has exited"})

    def _receive(self, message: Json) -> None:
        for key, increases in message.get("observed", {}).items():
            if (rule := self.rules.get(key)) is not None:
                for what, increase in increases.items():
                    rule.observed[what] = round(rule.observed.get(what, 0) + increase, 6)
        self.last_error = message.get("error", self.last_error)
        if "error" in message and self._response is not None and not self._response.done():
            self._response.set_result(message)

    async def apply(self, without: str = "") -> str:
        """Send all rules except `without` to the helper, and return its warning, if any."""
        self._response = asyncio.get_running_loop().create_future()
        rules = {key: rule.settings for key, rule in self.rules.items() if key != without}
        self._link.send(json.dumps(rules).encode())
        try:
            response = await wait_for(self._response, _RESPONSE_TIMEOUT_S)
        except TimeoutError:
            raise OSError(f"the helper did not respond within {_RESPONSE_TIMEOUT_S:g} s") from None
        if response["error"]:
            raise OSError(response["error"])
        return str(response["warning"])

    async def stop(self) -> None:
        with contextlib.suppress(OSError):  # Includes the timeout.
            self._link.shutdown(socket.SHUT_WR)
            await wait_for(self.exited.wait(), _RESPONSE_TIMEOUT_S)


class HelperPool:
    def __init__(self, data_dir: str, tasks: Tasks) -> None:
        self._data_dir, self._tasks = data_dir, tasks
        self._helpers: dict[str, _Helper] = {}
        self._locks = weakref.WeakValueDictionary[str, asyncio.Lock]()

    def start(self) -> None:
        """Undo the faults whose helper processes were killed along with the previous kubelet."""
        for path in glob.glob(record_path(glob.escape(self._data_dir), "*", "*")):
            self._tasks.run("repair after a fault", self._repair_abandoned(path), path)

    async def stop(self) -> None:
        await asyncio.gather(*(helper.stop() for helper in list(self._helpers.values())))

    async def add(self, path: str, record: Json, rule: Rule) -> None:
        """Activate a fault rule in its helper process, starting the helper if necessary.

        Raises OSError. The caller must call `remove` later, even if this call fails.
        """
        async with self._lock(path):
            if (helper := self._helpers.get(path)) is None:
                await self._repair(path)
                with contextlib.suppress(FileExistsError):
                    os.mkdir(os.path.dirname(path), 0o700)
                state_files.write_disposable_json(path, record)
                helper = self._helpers[path] = _Helper(path)
                self._tasks.run("fault helper", self._supervise(helper), path)
            helper.rules[rule.key] = rule
            if warning := await helper.apply():
                rule.warn(warning)

    async def remove(self, path: str, key: str) -> None:
        async with self._lock(path):
            helper = self._helpers.get(path)
            if helper is None or key not in helper.rules:
                return
            if len(helper.rules) > 1:
                with contextlib.suppress(OSError):  # The rule also expires in the helper.
                    await helper.apply(without=key)
            else:
                await helper.stop()
                self._helpers.pop(path, None)
                await self._repair(path)
            del helper.rules[key]

    def _lock(self, path: str) -> asyncio.Lock:
        return self._locks.setdefault(path, asyncio.Lock())

    async def _supervise(self, helper: _Helper) -> None:
        await helper.run()
        async with self._lock(helper.path):
            if self._helpers.get(helper.path) is not helper:
                return
            del self._helpers[helper.path]
            if os.path.exists(helper.path):
                for rule in helper.rules.values():
                    rule.warn(f"the fault ended early: {helper.last_error}")
                await self._repair(helper.path)

    async def _repair_abandoned(self, path: str) -> None:
        async with self._lock(path):
            if path not in self._helpers:
                await self._repair(path)

    async def _repair(self, path: str) -> None:
        """Undo a fault that an earlier helper left behind, by running a helper with no rules."""
        if not os.path.exists(path):
            return
        helper = _Helper(path)
        self._tasks.run("repair after a fault", helper.run(), path)
        await helper.stop()
        if os.path.exists(path):
            log.warning("failed to undo the fault of %s: %s", path, helper.last_error)
