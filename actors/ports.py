"""Allocates ports on hosts that several clusters share.

Each cluster records its ports in its directory on the host, so they stay reserved while the cluster
is stopped.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping
from pathlib import Path

from actors import files, state_files
from actors.placement import Machine

_STEP = 10
"""Default ports differ by less than this step, so a moved port never takes another default."""


def reserve(folder: str, address: str, usual: Mapping[str, int]) -> dict[str, int]:
    """Reserve a port on this host for each name: its default port, or the next free one.

    A name keeps the port that was reserved for it earlier. Raises OSError.
    """
    home = os.path.dirname(folder)
    os.makedirs(home, mode=0o700, exist_ok=True)
    with files.locked(home):
        own = _read(_note(folder, address))
        taken = _of_other_clusters(folder, address) | set(own.values())
        for name, port in usual.items():
            if name not in own:
                own[name] = _first_free(address, port, taken)
                taken.add(own[name])
        os.makedirs(folder, mode=0o700, exist_ok=True)
        state_files.write_record(_note(folder, address), own)
    return {name: own[name] for name in usual}


def addresses(folder: str) -> set[str]:
    """Return the addresses of the hosts that have reserved ports in this directory."""
    return {note.stem.partition("-")[2] for note in Path(folder).glob(_note("", "*").name)}


def release(folder: str, address: str) -> None:
    state_files.remove_record(_note(folder, address))


def _note(folder: str, address: str) -> Path:
    """Return the path of the file that records a cluster's ports.

    The file name includes the address, because hosts may share a home directory.
    """
    return Path(folder, f"ports-{address}.json")


def _read(note: Path) -> dict[str, int]:
    """Read a cluster's reserved ports. A damaged file must not block the other clusters."""
    return state_files.salvage_record(note, dict) or {}


def _of_other_clusters(folder: str, address: str) -> set[int]:
    """Return the ports that other clusters have reserved, including stopped clusters."""
    notes = Path(folder).parent.glob(f"*/{_note('', address)}")
    return {port for note in notes if note.parent != Path(folder) for port in _read(note).values()}


def _first_free(address: str, usual: int, taken: set[int]) -> int:
    candidates = (port for port in range(usual, 1 << 16, _STEP) if port not in taken)
    found = next((port for port in candidates if _is_unused(address, port)), None)
    if found is None:
        raise OSError(f"no port is free at {address} from {usual} on")
    return found


def _is_unused(address: str, port: int) -> bool:
    return is_free(address, port) and is_free(address, port, socket.SOCK_DGRAM)


def is_free(address: str, port: int, kind: int = socket.SOCK_STREAM) -> bool:
    """Return whether the port can be bound now."""
    with socket.socket(type=kind) as probe:
        return try_bind(probe, address, port)


def try_bind(probe: socket.socket, address: str, port: int) -> bool:
    probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    try:
        probe.bind((address, port))
    except OSError:
        return False
    return True


def is_this_host(pin: str) -> bool:
    """Return whether the host selector `pin` (see `Machine.pin`) refers to the local host."""
    return is_local(Machine.pinned(pin).address)


def is_local(address: str) -> bool:
    """Return whether this host has the IP address."""
    try:
        with socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
            probe.bind((address, 0))
    except OSError:
        return False
    return True
