"""Creates user namespaces for containers.

With `hostUsers: false`, root in the container is an unprivileged user on the host. ID-mapped mounts
let the files of the image and the volumes keep their owners on disk. The container is set up as
host root, and only the container's own processes enter the namespace.
"""

from __future__ import annotations

import os
import socket
from collections.abc import Mapping, Sequence

from cluster.engine.system import linux

LENGTH = 65_536

Mappings = Sequence[Mapping[str, int]]
"""`uidMappings` or `gidMappings` of the OCI format."""


def make(uids: Mappings, gids: Mappings) -> int:
    """Create a user namespace and return a descriptor for it. Raises OSError."""
    ours, theirs = socket.socketpair()
    child = os.fork()
    if child == 0:
        ours.close()
        _hold(theirs)
    theirs.close()
    try:
        if error := ours.recv(256).decode().strip():
            raise OSError(f"failed to create the container's user namespace: {error}")
        for name, mappings in (("uid_map", uids), ("gid_map", gids)):
            lines = [f"{each['containerID']} {each['hostID']} {each['size']}" for each in mappings]
            with open(f"/proc/{child}/{name}", "w", encoding="utf-8") as file:
                file.write("\n".join(lines))
        return os.open(f"/proc/{child}/ns/user", os.O_RDONLY | os.O_CLOEXEC)
    finally:
        ours.close()
        os.waitpid(child, 0)


def _hold(link: socket.socket) -> None:
    """Keep a new namespace alive until the parent has opened it. Never returns."""
    try:
        linux.unshare(linux.CLONE_NEWUSER)
        link.send(b" ")
        link.recv(1)
    except OSError as error:
        link.send(str(error).encode())
    finally:
        os._exit(0)


def host_id(mappings: Mappings, container_id: int) -> int:
    """Translate a container UID or GID to the host ID. An unmapped ID is returned unchanged."""
    for each in mappings:
        if 0 <= container_id - each["containerID"] < each["size"]:
            return each["hostID"] + container_id - each["containerID"]
    return container_id


def create_files_as(owner: int) -> None:
    """Use `owner` as the host UID and GID of new files, without dropping any capabilities."""
    linux.prctl(linux.PR_SET_SECUREBITS, linux.SECBIT_NO_SETUID_FIXUP if owner else 0)
    linux.set_file_owner(owner, owner)
