"""Changes the virtual servers of the kernel (IPVS), over netlink."""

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
    "conntrack": "1",  # or answers of pods would not find back to who speaks as the node
    "expire_nodest_conn": "1",  # UDP leaves a pod that is gone
}
_NAT = 0


def why_not() -> str:
    """What this machine lacks, or "". The kernel loads its module when somebody asks for it."""
    try:
        with _ipvs():
            return ""
    except ImportError as error:
        return f"{error}: install raykube anew"
    except Exception as error:  # the library has no type for a kernel that does not know the name
        reason = OSError(*error.args)
        return f"this kernel has no IPVS ({reason}): load its module with `modprobe ip_vs`"


@contextlib.contextmanager
def _ipvs() -> Iterator[Any]:
    """With an event loop of its own: that of components, uvloop, has no netlink sockets."""
    from pyroute2 import IPVS

    with (
        contextlib.closing(asyncio.SelectorEventLoop()) as loop,
        IPVS(use_event_loop=loop) as kernel,
    ):
        yield kernel


def change(
    wanted: Mapping[Virtual, Collection[Real]], pods: str, scheduler: str
) -> dict[Virtual, OSError]:
    """Set the virtual servers of this pod range, and return the ones that the kernel rejects.

    Raises OSError if IPVS cannot be used at all.
    """
    for name, value in _WANTED.items():
        (_SETTINGS / name).write_text(value, encoding="ascii")
    return _take(steps(_there(pods), wanted), scheduler)


def remove(pods: str) -> None:
    """All that lead to these pods, with their connections. Raises OSError."""
    for error in _take([Step("del", virtual) for virtual in _there(pods)]).values():
        raise error


def _there(pods: str) -> Table:
    return leading_to(pods, parse(_LISTED.read_text("ascii"))) if _LISTED.exists() else {}


def _take(each: Iterable[Step], scheduler: str = "") -> dict[Virtual, OSError]:
    """Execute the steps. A failed step skips only the later steps of its own virtual server."""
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
