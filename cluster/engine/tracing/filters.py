"""Builds the seccomp filters that select the calls for the tracer."""

from __future__ import annotations

import errno
import os
import socket
from collections.abc import Iterable, Mapping

from cluster.engine.system import linux, seccomp
from cluster.engine.system.seccomp import (
    ALLOW,
    ENOSYS,
    JUMP_EQUAL,
    JUMP_SET,
    LOAD,
    RETURN,
    SKIP,
    TRACE,
    Instruction,
)
from cluster.engine.tracing import handover
from cluster.engine.tracing.call_table import AT_EMPTY_PATH, FILES, NUMBERS, OPEN_CALLS, STAT_CALLS
from cluster.translation.seccomp_filter import INET_ADDRESS_BYTES, UNIX_DESCRIPTORS

_Steps = list[Instruction]
_CHANGING = os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC
NOT_NOTIFIED = _CHANGING | os.O_PATH
"""The flags with which an open needs ptrace. A listener cannot inject an O_PATH descriptor."""
_NETLINK_AUDIT, _PR_CAP_AMBIENT = 9, 47
_FIRST_UNIFIED = 424
"""Unlisted calls from this number on may have paths that the tracer does not know."""
_WITHOUT_PATHS = (
    "pidfd_send_signal pidfd_open close_range pidfd_getfd process_madvise epoll_pwait2 mseal "
    "landlock_create_ruleset landlock_add_rule memfd_secret futex_waitv cachestat"
)
_FREQUENT = (*STAT_CALLS, *OPEN_CALLS)
"""The filter compares a call with one rule after another, so these calls come first."""
_UNTRANSLATED = "fanotify_mark quotactl uselib"
_PRIVILEGED = "mount umount2 pivot_root swapon swapoff acct"
_NOTIFY = 0x7FC00000
ALLOW_ALL = seccomp.packed([(RETURN, 0, 0, ALLOW)])


def for_users(handled: Iterable[str], *, traces_fstat: bool) -> bytes:
    """Return the filter of a container that has real mounts."""
    rules = _traced(handled) | {
        **_stat_calls(TRACE, traces_fstat=traces_fstat),
        "open": _test(1, JUMP_SET, _CHANGING, _return(TRACE)),
        "openat": _test(2, JUMP_SET, _CHANGING, _return(TRACE)),
        "access": _test(1, JUMP_SET, os.W_OK, _return(TRACE)),
        **dict.fromkeys(("faccessat", "faccessat2"), _test(2, JUMP_SET, os.W_OK, _return(TRACE))),
    }
    return _assemble(rules, ALLOW, ALLOW)


def for_users_and_paths(handled: Iterable[str], *, has_translator: bool) -> bytes:
    """Return the filter of a container without namespaces. It kills 32-bit programs.

    With ENOSYS, C libraries and language runtimes fall back to the calls that are translated.
    """
    rules = _traced(handled)
    rules |= dict.fromkeys(_WITHOUT_PATHS.split(), _return(ALLOW))
    rules |= dict.fromkeys(_UNTRANSLATED.split(), _return(ENOSYS))
    rules |= dict.fromkeys(_PRIVILEGED.split(), _return(SKIP | errno.EPERM))
    # The tracer could not read the memory of a process that is not dumpable.
    ignored = linux.PR_SET_DUMPABLE, linux.PR_CAPBSET_DROP, linux.PR_SET_SECUREBITS, _PR_CAP_AMBIENT
    rules["prctl"] = [_load(0), *seccomp.return_for(ignored, SKIP), *rules["prctl"]]
    rules["capset"] = _return(SKIP)
    rules["sendto"] = _test(5, JUMP_EQUAL, 0, _return(ALLOW), TRACE)
    if has_translator:
        # The translator gives Unix sockets high numbers, so most TCP sockets can skip the tracer.
        is_high = _test(0, seccomp.JUMP_AT_LEAST, UNIX_DESCRIPTORS[0].start, _return(TRACE))
        rules |= dict.fromkeys(("sendmsg", "sendmmsg"), is_high)
    # PAM accepts a kernel without auditing, but not that root may not write audit records.
    no_audit = _test(2, JUMP_EQUAL, _NETLINK_AUDIT, _return(SKIP | errno.EPROTONOSUPPORT))
    rules["socket"] = _test(0, JUMP_EQUAL, socket.AF_NETLINK, no_audit)
    return _assemble(rules, seccomp.KILL, ENOSYS)


def for_notifications(*, translates: bool, traces_fstat: bool, has_translator: bool) -> bytes:
    """Return the beginning of the listener's filter. Other calls continue after its last step.

    A notification takes precedence over the stop that another filter requests for the same call.
    """
    rules = _stat_calls(_NOTIFY, traces_fstat=traces_fstat)
    if translates:
        rules |= {name: _open_for_reading(FILES[name].following) for name in OPEN_CALLS}
    if has_translator:
        rules["connect"] = _connect_to_ip_address()
    native = [(LOAD, 0, 0, seccomp.NUMBER_AT), *_dispatch(rules)]
    is_native = JUMP_EQUAL, 0, len(native), seccomp.native_architecture()[0]
    return seccomp.packed([(LOAD, 0, 0, seccomp.ARCHITECTURE_AT), is_native, *native])


def _connect_to_ip_address() -> _Steps:
    """Select a connect by the size of its address. A few Unix sockets have such a size too."""
    size_at = handover.MARKED_ARGUMENT["connect"]
    by_size = [_load(size_at), *seccomp.return_for(INET_ADDRESS_BYTES, _NOTIFY)]
    skip_if_marked = JUMP_SET, len(by_size), 0, handover.MARK >> 32
    # The rules that follow expect the call's number.
    return [_load_upper_half(size_at), skip_if_marked, *by_size, (LOAD, 0, 0, seccomp.NUMBER_AT)]


def _open_for_reading(flags_at: int) -> _Steps:
    unless_marked = [
        _load_upper_half(flags_at),
        (JUMP_SET, 0, 1, handover.MARK >> 32),
        *_return(ALLOW),
    ]
    return [*unless_marked, *_test(flags_at, JUMP_SET, NOT_NOTIFIED, _return(ALLOW), _NOTIFY)]


def _stat_calls(action: int, *, traces_fstat: bool) -> dict[str, _Steps]:
    rules = dict.fromkeys(STAT_CALLS, _return(action))
    if traces_fstat:
        return rules
    # Programs fstat nearly every file that they read, which would take twice as long.
    return rules | {
        "fstat": _return(ALLOW),
        "newfstatat": _test(3, JUMP_SET, AT_EMPTY_PATH, _return(ALLOW), action),
        "statx": _test(2, JUMP_SET, AT_EMPTY_PATH, _return(ALLOW), action),
    }


def _traced(names: Iterable[str]) -> dict[str, _Steps]:
    peer_credentials = _test(2, JUMP_EQUAL, socket.SO_PEERCRED, _return(TRACE))
    return dict.fromkeys(names, _return(TRACE)) | {
        "prctl": _test(0, JUMP_EQUAL, linux.PR_SET_KEEPCAPS, _return(TRACE)),
        "getsockopt": _test(1, JUMP_EQUAL, socket.SOL_SOCKET, peer_credentials),
    }


def _assemble(rules: Mapping[str, _Steps], for_32_bits: int, for_new_calls: int) -> bytes:
    program = [
        (LOAD, 0, 0, seccomp.ARCHITECTURE_AT),
        (JUMP_EQUAL, 1, 0, seccomp.native_architecture()[0]),
        *_return(for_32_bits),
        (LOAD, 0, 0, seccomp.NUMBER_AT),
        *_dispatch(rules),
    ]
    program += [(seccomp.JUMP_AT_LEAST, 0, 1, _FIRST_UNIFIED), *_return(for_new_calls)]
    return seccomp.packed([*program, *_return(ALLOW)])


def _dispatch(rules: Mapping[str, _Steps]) -> _Steps:
    steps: _Steps = []
    for name in sorted(rules.keys() & NUMBERS, key=lambda each: (each not in _FREQUENT, each)):
        steps += [(JUMP_EQUAL, 0, len(rules[name]), NUMBERS[name]), *rules[name]]
    return steps


def _test(argument: int, test: int, operand: int, then: _Steps, otherwise: int = ALLOW) -> _Steps:
    return [_load(argument), (test, 0, len(then), operand), *then, *_return(otherwise)]


def _load(argument: int) -> Instruction:
    return LOAD, 0, 0, seccomp.FIRST_ARGUMENT_AT + 8 * argument


def _load_upper_half(argument: int) -> Instruction:
    return LOAD, 0, 0, seccomp.FIRST_ARGUMENT_AT + 8 * argument + 4


def _return(action: int) -> _Steps:
    return [(RETURN, 0, 0, action)]
