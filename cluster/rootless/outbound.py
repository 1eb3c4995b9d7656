"""Starts pasta or slirp4netns, which forward traffic from namespaces to outside networks."""

from __future__ import annotations

import logging
import os
import shutil
import subprocess
import time
from pathlib import Path

from actors.log_file import copy_to_log

log = logging.getLogger(__name__)

_TUN = "/dev/net/tun"
_LINK = "tap0"
_PREFIX = "169.254.200"
"""A link-local range. The programs' defaults would hide the host's address or 10.0.2.0/24."""
_START_S = 30.0


def has_device() -> bool:
    """Return whether this user may open the TUN device, which both programs need."""
    return os.access(_TUN, os.R_OK | os.W_OK)


def why_not() -> str:
    """Return why this host can run neither program, or ""."""
    if not has_device():
        return f"{_TUN} is not accessible"
    return "" if commands(0) else "neither slirp4netns nor pasta is installed"


def commands(mtu: int) -> dict[str, list[str]]:
    """Return the command of each installed program, for use with `run`.

    By default, both programs map addresses to the host's loopback interface, where services often
    have no authentication. The commands turn that off.
    """
    closed = [f"--{ports}=none" for ports in ("tcp-ports", "udp-ports", "tcp-ns", "udp-ns")]
    # pasta drops the capability to open the namespace of another process.
    network = "/proc/self/fd/0"
    options = {
        "slirp4netns": [
            "--configure", f"--cidr={_PREFIX}.0/24", "--disable-host-loopback", "--disable-dns",
            "--netns-type=path", network, _LINK,
        ],
        "pasta": [
            "--foreground", "--quiet", "--config-net", f"--address={_PREFIX}.100", "--netmask=24",
            f"--gateway={_PREFIX}.2", "--no-map-gw", f"--ns-ifname={_LINK}", *closed,
            "--runas=0", "--no-netns-quit", "--netns-only", f"--netns={network}",
        ],
    }  # fmt: skip
    return {name: [name, f"--mtu={mtu}", *options[name]] for name in options if shutil.which(name)}


def start(pid: int, mtu: int) -> subprocess.Popen[bytes]:
    """Start the first program that works. The caller must stop it. Raises OSError."""
    errors = [why_not()]
    for command in () if errors[0] else commands(mtu).values():
        try:
            return run(command, pid)
        except OSError as error:
            errors.append(str(error))
    raise OSError("; ".join(filter(None, errors)))


def run(command: list[str], pid: int) -> subprocess.Popen[bytes]:
    """Start a program, and wait until process `pid` has a default route. Raises OSError.

    The caller must be root in the user namespace of that process.
    """
    deadline_s = time.monotonic() + _START_S
    with open(f"/proc/{pid}/ns/net", "rb") as network:
        process = subprocess.Popen(
            ["setpriv", "--pdeathsig=KILL", *command],
            stdin=network,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            cwd="/",
        )
    assert process.stdout is not None
    while process.poll() is None and time.monotonic() < deadline_s:
        if f"{_LINK}\t00000000\t" in Path(f"/proc/{pid}/net/route").read_text("utf-8"):
            copy_to_log(process.stdout, log)
            return process
        time.sleep(0.01)
    process.kill()
    with process:
        os.set_blocking(process.stdout.fileno(), False)  # A child may still have the pipe open.
        output = process.stdout.read() or b""
    cause = " ".join(output.decode(errors="replace").split())[-200:]
    raise OSError(f"{command[0]} failed: {cause or 'timed out'}")
