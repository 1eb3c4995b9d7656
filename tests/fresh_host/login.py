"""Runs a command in a minimal system: `python -m fresh_host.login ACCOUNT INIT_PID COMMAND...`."""

from __future__ import annotations

import os
import signal
import sys

from cluster.engine.system import linux
from cluster.lab.harness import host_login
from fresh_host.system import CONTAINER, USER, USER_ID

_DOCKER_CAPABILITIES = (
    *("AUDIT_WRITE", "CHOWN", "DAC_OVERRIDE", "FOWNER", "FSETID", "KILL", "MKNOD"),
    *("NET_BIND_SERVICE", "NET_RAW", "SETFCAP", "SETGID", "SETPCAP", "SETUID", "SYS_CHROOT"),
)


def main(account: str, init_pid: str, *command: str) -> None:
    linux.setns(f"/proc/{init_pid}/ns/mnt")
    options = []
    if account == USER:
        options = [f"--reuid={USER_ID}", f"--regid={USER_ID}", "--init-groups"]
    elif account == CONTAINER:
        host_login.install_docker_filter(_DOCKER_CAPABILITIES)
        kept = ",".join(f"+{name.lower()}" for name in _DOCKER_CAPABILITIES)
        options = ["--inh-caps=-all", f"--bounding-set=-all,{kept}"]
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores these, and exec keeps that.
        signal.signal(number, signal.SIG_DFL)
    os.execv("/usr/bin/setpriv", ["setpriv", *options, *command])


if __name__ == "__main__":
    main(*sys.argv[1:])
