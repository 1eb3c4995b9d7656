"""Loads PySyncObj's unmodified `syncobj.py` with our clock, randomness and storage.

The file is executed as a private module, so a program that uses PySyncObj itself in the same
process is not affected by the replaced names.
"""

from __future__ import annotations

import _socket
import hashlib
import importlib.util
import pathlib
import socket
import threading
from typing import Any

import pysyncobj.syncobj
from pysyncobj.version import VERSION

from actors.seams import Randomness

PATH = str(pysyncobj.syncobj.__file__)
_VERSION = "0.3.17"
_SHA256 = "e8bdf06797085d734df86e24ab4802fe87893dff77268565ec036f7ad4a1cfe4"


def verify_library(path: str = PATH, version: str = VERSION) -> None:
    """Raise ImportError unless PySyncObj is exactly the audited version.

    The check is necessary because we rely on the library's private methods.
    """
    digest = hashlib.sha256(pathlib.Path(path).read_bytes()).hexdigest()
    if version != _VERSION or digest != _SHA256:
        raise ImportError(f"expected unmodified pysyncobj {_VERSION}, found {version} ({digest})")


class _CurrentMember(threading.local):
    """The time and the random generator of the member that is calling the library."""

    now_s: float
    randomness: Randomness

    def now(self) -> float:
        return self.now_s

    def random(self) -> float:
        return self.randomness.random()


class _NoPoller:
    def poll(self, timeout: float) -> None:
        """Return immediately, because the asyncio event loop waits for I/O."""


class _NoSerializer:
    """A stub that disables PySyncObj's pickled snapshots.

    `snapshotter` and `install` replace them.
    """

    def getTransmissionData(self, node: object) -> None:
        """Return no snapshot data, because the Raft node sends snapshots itself instead of
        PySyncObj.
        """

    def cancelTransmisstion(self, node: object) -> None:
        """Do nothing: the library has no transfer to cancel."""


def _load() -> Any:
    verify_library()
    spec = importlib.util.spec_from_file_location("pysyncobj.syncobj_of_raftstore", PATH)
    assert spec is not None
    assert spec.loader is not None
    module: Any = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    module.monotonicTime, module.random = current.now, current
    module.createJournal = lambda journal: journal
    module.createPoller = lambda kind: _NoPoller()
    module.Serializer = lambda *settings: _NoSerializer()
    del module.pickle  # A code path that would unpickle a peer's bytes fails instead.
    return module


current = _CurrentMember()
_module = _load()
SyncObj: Any = _module.SyncObj
STATE = _module._RAFT_STATE
# Importing PySyncObj replaces both functions with versions that only work on Windows.
socket.inet_pton, socket.inet_ntop = _socket.inet_pton, _socket.inet_ntop
