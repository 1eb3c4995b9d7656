"""Adds a container's seccomp profile to its OCI configuration.

A Localhost profile is a JSON file below `seccomp` in the node's directory. It may be in the OCI
format, or in Docker's extended format with `archMap`, `includes` and `excludes`.
"""

from __future__ import annotations

import errno
import json
import os
from collections import Counter
from collections.abc import Collection, Iterable, Iterator
from functools import lru_cache
from typing import Any

from cluster.engine.bundles.isolation import capabilities_of
from cluster.engine.executors.bundle import SECCOMP_PROGRAM
from cluster.engine.interface.containers import ContainerSpec, RuntimeFailure
from cluster.engine.system import seccomp
from cluster.engine.system.host import kernel_version
from cluster.engine.system.libseccomp import OPERATORS, Comparison, Filter, number_of
from cluster.machinery.meta import Object
from cluster.machinery.release import GO_ARCHITECTURES

_ERRNO, _TRACE, _ALLOW, _LOG = 0x00050000, 0x7FF00000, 0x7FFF0000, 0x7FFC0000
_ACTIONS = {
    "SCMP_ACT_KILL": 0x00000000,
    "SCMP_ACT_KILL_THREAD": 0x00000000,
    "SCMP_ACT_KILL_PROCESS": 0x80000000,
    "SCMP_ACT_TRAP": 0x00030000,
    "SCMP_ACT_ERRNO": _ERRNO,
    "SCMP_ACT_TRACE": _TRACE,
    "SCMP_ACT_LOG": _LOG,
    "SCMP_ACT_ALLOW": _ALLOW,
}
_WITH_NUMBER = (_ERRNO, _TRACE)


def add(config: Object, spec: ContainerSpec, isolation: str, node_folder: str) -> None:
    """Add a container's seccomp profile to its OCI configuration. Raises RuntimeFailure.

    The compiled BPF program is added too, for raykube's built-in OCI executor.
    """
    if spec.privileged or spec.seccomp.kind == "Unconfined":
        return
    if spec.seccomp.kind == "RuntimeDefault":
        profile, code = _default(capabilities_of(spec))
        config["linux"]["seccomp"], config["annotations"][SECCOMP_PROGRAM] = profile, code
        return
    if isolation == "plain" and os.geteuid() != 0 and not spec.no_new_privileges:
        text = "without root a seccomp profile needs allowPrivilegeEscalation: false"
        raise RuntimeFailure("CreateContainerError", text)
    path = spec.seccomp.file(node_folder)
    try:
        with open(path, "rb") as file:
            content = file.read()
    except (OSError, ValueError) as error:
        why = f'cannot load seccomp profile "{path}": {error}'
        raise RuntimeFailure("CreateContainerError", why) from None
    try:
        profile = _to_oci(json.loads(content), capabilities_of(spec), os.uname().machine)
        program = _compile(profile, os.uname().machine)
    except (ValueError, TypeError, KeyError, AttributeError, OSError) as error:
        why = f'decoding seccomp profile failed "{path}": {error}'
        raise RuntimeFailure("CreateContainerError", why) from None
    config["linux"]["seccomp"], config["annotations"][SECCOMP_PROGRAM] = profile, program.hex()


@lru_cache(maxsize=32)
def _default(kept: frozenset[str]) -> tuple[Object, str]:
    try:
        program = seccomp.packed(seccomp.default_filter(kept))
    except seccomp.Unsupported as error:
        raise RuntimeFailure("CreateContainerError", str(error)) from None
    return seccomp.default_profile(kept), program.hex()


def _to_oci(profile: Object, kept: Collection[str], machine: str) -> Object:
    """Convert a seccomp profile to the OCI format, dropping the rules that do not apply here."""
    rules = [
        {key: rule[key] for key in ("action", "errnoRet", "args") if rule.get(key) is not None}
        | {"names": rule.get("names") or [rule["name"]]}
        for rule in profile.get("syscalls") or ()
        if _holds(rule, kept, machine)
    ]
    found = {key: profile[key] for key in ("defaultAction", "defaultErrnoRet") if key in profile}
    return found | {"architectures": _architectures(profile, machine), "syscalls": rules}


def _compile(profile: Object, machine: str) -> bytes:
    """Compile an OCI profile to BPF as runc does.

    Raises ValueError, TypeError, KeyError or AttributeError for an invalid profile, and OSError.
    """
    default = _action(profile["defaultAction"], profile.get("defaultErrnoRet"))
    last = 0
    with Filter(default) as made:
        for name in profile["architectures"]:
            made.add_architecture(str(name).removeprefix("SCMP_ARCH_").lower())
        for rule in profile["syscalls"]:
            action = _action(rule["action"], rule.get("errnoRet"))
            if action == default:
                continue
            for number in _numbers(rule):
                last = max(last, number)
                for comparisons in _alternatives(rule.get("args") or ()):
                    made.add_rule(action, number, comparisons)
        program = made.program()
    is_open = default in (_ALLOW, _LOG) or default & 0xFFFF0000 == _TRACE
    return program if is_open or not last else seccomp.unknown_calls(last, machine) + program


def _action(name: Any, number: Any) -> int:
    if name not in _ACTIONS:
        raise ValueError(f"string {name} is not a valid action for seccomp")
    found = _ACTIONS[name]
    return found | (int(errno.EPERM if number is None else number) & 0xFFFF
                    if found in _WITH_NUMBER else 0)  # fmt: skip


def _architectures(profile: Object, machine: str) -> list[str]:
    found = list(profile.get("architectures") or ())
    for entry in profile.get("archMap") or ():
        if entry["architecture"] == f"SCMP_ARCH_{machine.upper()}":
            found += entry.get("subArchitectures") or ()
    return found


def _holds(rule: Object, kept: Collection[str], machine: str) -> bool:
    """Whether a rule applies to this container and architecture."""
    wanted, unwanted = rule.get("includes") or {}, rule.get("excludes") or {}
    have = {f"CAP_{name}" for name in kept}
    here = GO_ARCHITECTURES.get(machine, machine)
    return (
        have.issuperset(wanted.get("caps") or ())
        and have.isdisjoint(unwanted.get("caps") or ())
        and here in (wanted.get("arches") or [here])
        and here not in (unwanted.get("arches") or ())
        and kernel_version() >= _version(wanted.get("minKernel") or "0.0")
        and not ("minKernel" in unwanted and kernel_version() >= _version(unwanted["minKernel"]))
    )


def _version(text: str) -> tuple[int, ...]:
    major, minor = text.split(".")[:2]
    return int(major), int("".join(c for c in minor if c.isdigit()) or 0)


def _numbers(rule: Object) -> Iterator[int]:
    """Yield the numbers of the system calls that a seccomp rule names, skipping unknown names."""
    found = (number_of(str(name)) for name in rule["names"])
    return (number for number in found if number is not None)


def _alternatives(given: Iterable[Object]) -> list[list[Comparison]]:
    """Group a seccomp rule's argument conditions into alternatives.

    The conditions must all hold, unless several test the same argument, in which case any one of
    them is enough.
    """
    found = [
        (int(a["index"]), OPERATORS[a["op"]], int(a["value"]), int(a.get("valueTwo") or 0))
        for a in given
    ]
    if max(Counter(each[0] for each in found).values(), default=0) > 1:
        return [[each] for each in found]
    return [found]
