"""Ways to carry the traffic of Services. Each module here is a mode of that name.

A module has `create(seams: Seams, settings: Settings) -> Proxier`, `why_not() -> str` (what the
machine lacks for it, or ""), and IN_KERNEL: such a mode needs pods with networks of their own. It
may have `clean_up(table: str) -> None`, which removes what a node that ends leaves in the kernel
beside its nftables table and its iptables chains.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Collection, Mapping
from dataclasses import dataclass
from importlib import import_module
from types import ModuleType
from typing import Protocol

from actors.seams import Seams
from cluster.proxy.rules import Frontend, Rule


@dataclass(frozen=True)
class Settings:
    """Ranges of pods are empty where pods share the machine's network. Clusters with two IP
    families have "IPV4_RANGE,IPV6_RANGE"."""

    connections_max: int = 4096
    table: str = ""
    """The name for what the mode adds to the kernel's rules."""
    pods: str = ""
    """The range of this node's pods."""
    beside: tuple[str, ...] = ()
    """The ranges of all nodes on its machine."""
    all_pods: str = ""
    """The range of the whole cluster's pods."""
    for_machine: bool = False
    """Whether external clients reach this node before the others on its machine."""
    scheduler: str = "rr"
    """Of IPVS."""


class RuleRejected(OSError):
    """The kernel does not accept the rule of a frontend."""


class Proxier(Protocol):
    """Makes the rules come true on its node. Connections that are open stay so."""

    @property
    def frontends(self) -> Collection[Frontend]:
        """Those that are served."""
        ...

    async def apply(self, rules: Mapping[Frontend, Rule]) -> dict[Frontend, OSError]:
        """In place of the rules before. Returns the frontends that cannot be served, and why.

        Raises OSError if nothing could be changed: the rules before are still in force. A rule that
        did not change is the same object.
        """
        ...

    async def stop(self) -> None: ...


def names() -> list[str]:
    return sorted(module.name for module in pkgutil.iter_modules(__path__))


def create(mode: str, seams: Seams, settings: Settings) -> Proxier:
    """Raises ValueError if there is no such mode."""
    made: Proxier = _module(mode).create(seams, settings)
    return made


def why_not(mode: str) -> str:
    """What this machine lacks for it, or "". Raises ValueError if there is no such mode."""
    return str(_module(mode).why_not())


def in_kernel(mode: str) -> bool:
    return bool(_module(mode).IN_KERNEL)


def cleanup(mode: str) -> str:
    """Its function `clean_up` as MODULE:FUNCTION, or "" if it has none."""
    module = _module(mode)
    return f"{module.__name__}:clean_up" if hasattr(module, "clean_up") else ""


def _module(mode: str) -> ModuleType:
    if mode not in names():
        raise ValueError(f"unknown proxy mode {mode!r}: there are {', '.join(names())}")
    return import_module(f"{__name__}.{mode}")
