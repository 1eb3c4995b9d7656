"""Lists the differences from containerd that follow from a privilege which a mode lacks.

docs/reference/containers.md has a row for each name. Root has no entry.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import NamedTuple

from fuzz.containers.pods import Case

_TRACED = ("no-namespaces",)
_SINGLE_ID = ("single-id", *_TRACED)
_ROOTLESS = ("subordinate-ids", *_SINGLE_ID)


class Consequence(NamedTuple):
    privilege: str
    modes: tuple[str, ...]
    pattern: str
    """A regular expression for `FACT: UPSTREAM -> RAYKUBE`."""
    applies: Callable[[Case], object] = lambda _case: True


def _pod_security(field: str) -> Callable[[Case], object]:
    return lambda case: case.pod["spec"]["securityContext"].get(field)


def _has_host_ipc(case: Case) -> object:
    return case.pod["spec"].get("hostIPC")


def _has_host_path(case: Case) -> object:
    return any("hostPath" in volume for volume in case.pod["spec"].get("volumes") or ())


_SUBSTITUTED = r"events: (.*)(.*Pulled.*) -> \1HostPathSubstituted \2"
_SUBSTITUTED_AND_TRACED = r"events: (.*)(.*)(Pulled.*) -> \1HostPathSubstituted \2NoIsolation \3"
CONSEQUENCES = (
    Consequence("the host's root", _ROOTLESS, _SUBSTITUTED, _has_host_path),
    Consequence("namespaces", _TRACED, _SUBSTITUTED_AND_TRACED, _has_host_path),
    Consequence("a delegated cgroup", _ROOTLESS, r"limit\.cpu: \d+ -> none"),
    Consequence("the host's root", _ROOTLESS, r"may\.mknod: yes -> no"),
    Consequence("the host's root", _ROOTLESS, r"mounts\./dev/mqueue: rw -> None", _has_host_ipc),
    Consequence("the host's root", _ROOTLESS, r"sysctl\.ping: 0\s\d+ -> 0\s\d+"),
    Consequence("subordinate IDs", _SINGLE_ID, r"owner\..*: \d+:\d+ -> \d+:\d+"),
    Consequence("subordinate IDs", _SINGLE_ID, r"mode\..*", _pod_security("fsGroup")),
    Consequence("subordinate IDs", _SINGLE_ID, r"write\..*: Permission denied -> yes"),
    Consequence("subordinate IDs", _SINGLE_ID, r"write\..*: Permission denied -> Read-only.*"),
    Consequence("subordinate IDs", _SINGLE_ID, r"content\./volume/file:  -> .+"),
    Consequence("subordinate IDs", _SINGLE_ID, r"may\.chown: no -> yes"),
    Consequence("subordinate IDs", _SINGLE_ID, r"security\.Seccomp: 0 -> 2"),
    Consequence("subordinate IDs", ("single-id",), r"sysctl\.ping: .* -> (?!65534)(\d+)\s\1"),
    Consequence("subordinate IDs", ("single-id",), r"user\.groups: .* -> \d+"),
    Consequence("subordinate IDs", ("single-id",), r"status\..*\.user: (\S+) .* -> \1 \[\d+\]"),
    Consequence("namespaces", _TRACED, r"(capabilities|mounts|sysctl|size)\..*"),
    Consequence("namespaces", _TRACED, r"devices\./dev/(console|ptmx): .*"),
    Consequence("namespaces", _TRACED, r"(process\.is-init|may\.mount): yes -> no"),
    Consequence("namespaces", _TRACED, r"may\.chroot: no -> yes"),
    Consequence("namespaces", _TRACED, r"security\.NoNewPrivs: 0 -> 1"),
    Consequence("namespaces", _TRACED, r"events: (.*)(Pulled.*) -> \1NoIsolation \2"),
    Consequence(
        "namespaces", _TRACED, r"status.* -> .*CreateContainerError.*", _pod_security("sysctls")
    ),
)


def explain(mode: str, case: Case, fact: str, upstream: str | None, raykube: str | None) -> str:
    """Return the privilege whose absence causes a difference, or "" if there is none."""
    difference = f"{fact.removeprefix('exec.')}: {upstream} -> {raykube}"
    for each in CONSEQUENCES:
        if mode in each.modes and re.fullmatch(each.pattern, difference) and each.applies(case):
            return each.privilege
    return ""
