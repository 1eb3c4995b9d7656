"""A fault that shifts the clocks that a container's processes read."""

from __future__ import annotations

import asyncio

from actors.errors import ActorError
from actors.injection import Injection
from cluster.kubelet.faults.helpers import vdso
from cluster.kubelet.faults.lasting import Plan
from cluster.kubelet.faults.settings import number
from cluster.kubelet.faults.targets import TargetContainer

_AHEAD_MAX_S = 100 * 366 * 86400
"""The shifted time must fit into 64 bits of nanoseconds."""


async def plan(target: TargetContainer, injection: Injection) -> Plan:
    ahead_ns = round(number(injection, "ahead_s", -_AHEAD_MAX_S, _AHEAD_MAX_S) * 1e9)
    if not ahead_ns:
        raise ActorError(f"{injection.fault}: the offset is 0; set a positive or negative offset")
    clocks = injection.settings.get("clock_ids") or ["CLOCK_REALTIME"]
    for name in clocks:
        if name not in vdso.CLOCKS:
            raise ActorError(f"unknown clock {name!r}; use one of {', '.join(vdso.CLOCKS)}")
    target.require_mount_namespace()
    try:
        await asyncio.to_thread(lambda: vdso.Vdso(target.pid, vdso.layout()))
    except (FileNotFoundError, ProcessLookupError):
        raise
    except PermissionError:
        text = f"the kubelet may not trace the processes of {target}"
        raise ActorError(f"{text}; run it as root, or lower kernel.yama.ptrace_scope") from None
    except OSError as error:
        text = f"the clock of {target} cannot be shifted: {error}"
        raise ActorError(f"{text}; use a 64-bit program on an x86_64 node") from None
    return Plan("clock", {"ahead_ns": ahead_ns, "clock_ids": list(clocks)})
