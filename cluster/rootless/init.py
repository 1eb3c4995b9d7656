"""The init process of a set of namespaces. It keeps them alive and is the last to exit.

It runs for the cluster's whole lifetime, so it is kept small by running without site packages.
"""

from __future__ import annotations

import fcntl
import os
import signal
import socket
import struct
import time

ALONE_S = 10.0
"""Exit after being the only process in the namespaces for this long."""
FIRST_USE_S = 120.0
"""The additional time for the first process to enter, which may wait for the uplink."""
_SET_FLAGS, _UP = 0x8914, 1


def main() -> None:
    set_up_loopback()
    _keep_half_closed_connections()
    _share_mounts()
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)  # Reap orphans automatically.
    print("ready", flush=True)
    os.dup2(os.open(os.devnull, os.O_RDWR), 1)
    last_s = time.monotonic() + FIRST_USE_S
    while time.monotonic() - last_s < ALONE_S:
        time.sleep(1.0)
        if len([name for name in os.listdir("/proc") if name.isdigit()]) > 1:
            last_s = time.monotonic()


def set_up_loopback() -> None:
    with socket.socket() as any_socket:
        fcntl.ioctl(any_socket, _SET_FLAGS, struct.pack("16sh", b"lo", _UP))


def _share_mounts() -> None:
    """Allow volumes with `mountPropagation`, even if the host's own mounts are private.

    unshare has made all mounts slaves, so nothing propagates back to the host.
    """
    os.spawnlp(os.P_WAIT, "mount", "mount", "--no-mtab", "--make-rshared", "/")


def _keep_half_closed_connections() -> None:
    """Set kube-proxy's conntrack timeout. By default, a response after 60 s would be dropped."""
    try:
        with open("/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_close_wait", "wb") as file:
            file.write(b"3600")
    except OSError:  # The kernel has not loaded conntrack.
        return


if __name__ == "__main__":
    main()
