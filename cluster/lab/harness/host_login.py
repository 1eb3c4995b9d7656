"""Runs a command as the user of an emulated host: `python -m MODULE PROFILE COMMAND...`."""

from __future__ import annotations

import errno
import os
import resource
import signal
import sys
from collections.abc import Sequence

from cluster.engine.system import libseccomp, linux, seccomp
from cluster.lab.harness.host_profiles import PROFILES, USER_ID, Profile

_ALLOW, _DENY = 0x7FFF0000, 0x00050000 | errno.EPERM
_PIDFD_GETFD = 438  # The number is the same on every architecture.


def main(profile: Profile, command: list[str]) -> None:
    os.umask(0o027 if profile.is_laptop else 0o022)
    if profile.is_laptop:
        _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (1024, hard))
    if profile.has_seccomp_filter:
        linux.prctl(linux.PR_SET_NO_NEW_PRIVS, 1)
        install_docker_filter(())
    if not profile.is_root:
        os.setgroups([])
        os.setgid(USER_ID)
        os.setuid(USER_ID)
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores these, and exec keeps that.
        signal.signal(number, signal.SIG_DFL)
    try:
        os.execvp(command[0], command)
    except OSError as error:
        print(f"cannot run {command[0]}: {error.strerror}", file=sys.stderr)
        sys.exit(127)


def install_docker_filter(capabilities: Sequence[str]) -> None:
    """Deny the system calls that Docker denies to a container with these capabilities."""
    seccomp.install(seccomp.packed(seccomp.default_filter(capabilities)))
    with libseccomp.Filter(_ALLOW) as extra:
        # As in Docker's profile. Without x32, the invalid call numbers that tracers use are fatal.
        for name in seccomp.default_profile(())["architectures"]:
            extra.add_architecture(name.removeprefix("SCMP_ARCH_").lower())
        extra.add_rule(_DENY, _PIDFD_GETFD, ())
        seccomp.install(extra.program())


if __name__ == "__main__":
    main(PROFILES[sys.argv[1]], sys.argv[2:])
