"""Changes the kernel's IPVS virtual servers over netlink."""

from __future__ import annotations

import asyncio
import contextlib
import socket
from collections.abc import Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any

from cluster.netfilter.ipvs import Real, Step, Table, Virtual, leading_to, parse, steps

_LISTED = Path("/proc/thread-self/net/ip_vs")
_SETTINGS = Path("/proc/sys/net/ipv4/vs")
_WANTED = {
    "conntrack": "1",  # SNAT needs conntrack for the replies of pods.
    "expire_nodest_conn": "1",  # Moves UDP flows off a removed pod.
}
_NAT = 0


def why_not() -> str:
    """Return why IPVS is unavailable, or "". The kernel loads the module on first use."""
    try:
        with _ipvs():
            return ""
    except ImportError as error:
        return f"{error}: reinstall raykube"
    except Exception as error:  # pyroute2 has no specific error for an unknown netlink family.
        reason = OSError(*error.args)
        return f"this kernel has no IPVS ({reason}): load its module with `modprobe ip_vs`"


@contextlib.contextmanager
def _ipvs() -> Iterator[Any]:
    """Open an IPVS client on a separate event loop, because uvloop lacks netlink support."""
    from pyroute2 import IPVS

    with (
        contextlib.closing(asyncio.SelectorEventLoop()) as loop,
        IPVS(use_event_loop=loop) as kernel,
    ):
        yield kernel


def change(
    wanted: Mapping[Virtual, Collection[Real]], pods: str, scheduler: str
) -> dict[Virtual, OSError]:
    """Update the virtual servers of a pod CIDR, and return those that the kernel rejected.

    Raises OSError if IPVS cannot be used at all.
    """
    # After a reboot, the settings are missing until `why_not` makes the kernel load the module.
    if not _SETTINGS.exists() and (reason := why_not()):
        raise OSError(reason)
    for name, value in _WANTED.items():
        (_SETTINGS / name).write_text(value, encoding="ascii")
    return _take(steps(_there(pods), wanted), scheduler)


def remove(pods: str) -> None:
    """Remove the virtual servers of this pod CIDR and their connections. Raises OSError."""
    for error in _take([Step("del", virtual) for virtual in _there(pods)]).values():
        raise error


def _there(pods: str) -> Table:
    return leading_to(pods, parse(_LISTED.read_text("ascii"))) if _LISTED.exists() else {}


def _take(each: Iterable[Step], scheduler: str = "") -> dict[Virtual, OSError]:
    """Apply changes to the kernel's IPVS table, and return the errors by virtual server.

    After a change fails, only the remaining changes to the same virtual server are skipped.
    """
    todo, failed = list(each), dict[Virtual, OSError]()
    if not todo:
        return failed
    from pyroute2.netlink.exceptions import NetlinkError

    with _ipvs() as kernel:
        for step in (step for step in todo if step.virtual not in failed):
            try:
                _tell(kernel, step, scheduler)
            except NetlinkError as error:
                failed[step.virtual] = OSError(error.code, f"IPVS: {step}: {error}")
    return failed


def _tell(kernel: Any, step: Step, scheduler: str) -> None:
    from pyroute2 import IPVSDest, IPVSService

    host, port, protocol = step.virtual
    number = getattr(socket, f"IPPROTO_{protocol}")
    service = IPVSService(addr=host, port=port, protocol=number, sched_name=scheduler)
    if step.real is None:
        kernel.service(step.verb, service)
        return
    host, port = step.real
    real = IPVSDest(addr=host, port=port, weight=step.weight, fwd_method=_NAT)
    kernel.dest(step.verb, service, real)
