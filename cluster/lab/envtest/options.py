"""Parses the RAYKUBE_ENVTEST_* environment variables, and Go-style command lines."""

from __future__ import annotations

import difflib
from collections.abc import Mapping, Sequence
from typing import NamedTuple

PREFIX = "RAYKUBE_ENVTEST_"
VARIABLES = ("CONTROLLERS", "NODES", "FAULT_SEED", "FAULT_CLIENTS", "ETCD")
GARBAGE_COLLECTION = (
    "garbage-collector",
    "namespace",
    # Admission adds finalizers to these kinds, and a namespace waits for its claims.
    "persistentvolumeclaim-protection",
    "persistentvolume-protection",
    "volumeattributesclass-protection",
)
MAX_NODES = 5000


class Options(NamedTuple):
    controllers: tuple[str, ...] = ()
    """In the syntax of the controller manager's setting; empty if no controller runs."""
    nodes: int = 0
    """The number of simulated nodes."""
    scheduler: bool = False
    fault_seed: int | None = None
    fault_clients: str = ""
    """A pattern for the user agents that also get errors."""
    real_etcd: bool = False


def read(environment: Mapping[str, str]) -> Options:
    """Read the options from the environment.

    Raises ValueError for an unknown or invalid variable.
    """
    given = {
        name.removeprefix(PREFIX): value.strip()
        for name, value in environment.items()
        if name.startswith(PREFIX) and value.strip()
    }
    for name in given.keys() - VARIABLES:
        near = difflib.get_close_matches(name, VARIABLES, n=1, cutoff=0)
        raise ValueError(f"unknown variable {PREFIX}{name}; did you mean {PREFIX}{near[0]}?")
    names = [name.strip() for name in given.get("CONTROLLERS", "").split(",") if name.strip()]
    presets = {"gc": GARBAGE_COLLECTION, "all": ("*",), "none": ()}
    controllers = tuple(each for name in names for each in presets.get(name, (name,)))
    nodes = _number(given, "NODES", MAX_NODES)
    if "FAULT_CLIENTS" in given and "FAULT_SEED" not in given:
        raise ValueError(f"{PREFIX}FAULT_CLIENTS has no effect without {PREFIX}FAULT_SEED")
    if given.get("ETCD", "stub") not in ("stub", "real"):
        raise ValueError(f"{PREFIX}ETCD: expected stub or real, found {given['ETCD']!r}")
    return Options(
        controllers,
        nodes=int("*" in controllers) if nodes is None else nodes,
        scheduler="*" in controllers or bool(nodes),
        fault_seed=_number(given, "FAULT_SEED", 2**64 - 1),
        fault_clients=given.get("FAULT_CLIENTS", ""),
        real_etcd=given.get("ETCD") == "real",
    )


def _number(given: Mapping[str, str], name: str, most: int) -> int | None:
    text = given.get(name)
    if text is not None and not (text.isdecimal() and int(text) <= most):
        raise ValueError(f"{PREFIX}{name}: expected a number from 0 to {most}, found {text!r}")
    return None if text is None else int(text)


def parse_flags(words: Sequence[str]) -> dict[str, list[str]]:
    """Return all values of each flag. A flag without a value is "true"."""
    flags: dict[str, list[str]] = {}
    remaining = [word for word in reversed(words) if word]
    while remaining:
        word = remaining.pop()
        if not word.startswith("-"):
            raise ValueError(f"expected a flag, found the argument {word!r}")
        name, has_value, value = word.lstrip("-").partition("=")
        name = name.replace("_", "-")
        if not has_value:
            follows = remaining and not remaining[-1].startswith("-")
            value = remaining.pop() if follows else "true"
        flags.setdefault(name, []).append(value)
    return flags
