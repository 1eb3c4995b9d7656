"""Outbound connectivity for a cluster's namespaces, using `pasta` (passt) or `slirp4netns`."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Sequence

from cluster.cli.rootless.namespaces import Namespaces

_CLOSED = [f"{way}=none" for way in ("--tcp-ports", "--udp-ports", "--tcp-ns", "--udp-ns")]
_PASTA = ["pasta", "--foreground", "--quiet", "--config-net", *_CLOSED]
_SLIRP = ["slirp4netns", "--configure", "--mtu=65520", "--disable-host-loopback"]
_FAILS_WITHIN_S = 1.0


class NoWayOut(Exception):
    """Outbound connectivity is unavailable. The message names what is missing."""


def open_for(namespaces: Namespaces) -> subprocess.Popen[bytes]:
    """Start pasta or slirp4netns for the namespaces. Raises NoWayOut.

    The process outlives the namespaces, so the caller must stop it.
    """
    target = str(namespaces.pid)
    if shutil.which("pasta"):
        return _started([*_PASTA, target])
    if shutil.which("slirp4netns"):
        return _started([*_SLIRP, f"--userns-path=/proc/{target}/ns/user", target, "tap0"])
    raise NoWayOut("pods reach nothing beyond the cluster: install passt or slirp4netns")


def _started(words: Sequence[str]) -> subprocess.Popen[bytes]:
    process = subprocess.Popen(
        words,
        stdin=subprocess.DEVNULL,
        stdout=subprocess.DEVNULL,
        stderr=subprocess.PIPE,
        cwd="/",
        start_new_session=True,
    )
    try:
        _, said = process.communicate(timeout=_FAILS_WITHIN_S)
    except subprocess.TimeoutExpired:
        return process
    text = " ".join(said.decode(errors="replace").split())[-200:]
    raise NoWayOut(f"pods reach nothing beyond the cluster: {words[0]}: {text}")
