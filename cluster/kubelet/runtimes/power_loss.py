"""The steps of a simulated power loss that need no kubelet. They block, and raise OSError.

The file `DATA/pods/UID/power-lost` makes any kubelet give the pod a new sandbox before it starts
a container. `DATA/power-lost` exists while the power of the whole node is being cut.
"""

from __future__ import annotations

import contextlib
import fcntl
import os
import socket
import struct
import time
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor

from actors import state_files
from cluster.engine.sandboxes import pod_directories, pod_networks
from cluster.engine.system import linux
from cluster.netfilter.rtnetlink import Netlink

NODE_CUT_S = 60.0
"""After this time, a node's power cut counts as abandoned."""
_SIOCGIFADDR = 0x8915


def _marker(data_dir: str, uid: str) -> str:
    return os.path.join(os.path.join(data_dir, "pods", uid) if uid else data_dir, "power-lost")


def mark(data_dir: str, uid: str = "") -> None:
    with contextlib.suppress(FileNotFoundError):  # The pod was just removed.
        state_files.write_disposable_json(_marker(data_dir, uid), {})


def is_marked(data_dir: str, uid: str = "") -> bool:
    return os.path.exists(_marker(data_dir, uid))


def unmark(data_dir: str, uid: str = "") -> None:
    with contextlib.suppress(FileNotFoundError):
        os.unlink(_marker(data_dir, uid))


def wait_for_node_cut(data_dir: str) -> None:
    """Delay a kubelet that restarts before the unsynced writes of its pods are discarded."""
    deadline_s = time.monotonic() + NODE_CUT_S
    while is_marked(data_dir) and time.monotonic() < deadline_s:
        time.sleep(0.1)
    unmark(data_dir)


def disconnect(data_dir: str, uid: str, pid: int = 0, addresses: Collection[str] = ()) -> bool:
    """Set a pod's link down, so that no FIN or RST leaves it. Return False if it has no link.

    The namespace of another runtime is found by a process. It might be the host's namespace, so
    its link must have one of the pod's own `addresses`.
    """
    own = pod_networks.namespace_path(data_dir, uid)

    def set_down() -> bool:
        linux.setns(own or f"/proc/{pid}/ns/net")
        if not own and _link_address() not in addresses:
            return False
        with Netlink() as inside:
            inside.set_down(inside.index(pod_networks.LINK))
        return True

    # The thread is not reused, because it stays in the pod's namespace.
    with contextlib.suppress(OSError), ThreadPoolExecutor(1) as thread:
        return bool(own or (pid and addresses)) and thread.submit(set_down).result()
    return False


def _link_address() -> str:
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as probe:
        request = struct.pack("40s", pod_networks.LINK.encode())
        return socket.inet_ntoa(fcntl.ioctl(probe, _SIOCGIFADDR, request)[20:24])


def remove_remains(data_dir: str, uid: str) -> None:
    """Remove the parts of a sandbox that would outlast `Runtime.stop_pod`."""
    pod_directories.remove(os.path.join(data_dir, "pods", uid), keep_volumes=True)
    if path := pod_networks.namespace_path(data_dir, uid):
        with Netlink() as node:  # Unclosed connections keep the namespace alive for minutes.
            node.remove_link(pod_networks.link_name(path))
