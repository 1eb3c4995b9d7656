"""The programs and host features that tests need: see docs/internals/testing.md.

A test declares them with `@pytest.mark.needs(NAME, ...)`, and a fixture with `@fixture_needs`.
`catalogue` defines the names.
"""

from __future__ import annotations

import functools
from collections.abc import Callable, Iterable
from typing import TypeVar

from capabilities.catalogue import CAPABILITIES, PROGRAMS

_Function = TypeVar("_Function", bound=Callable[..., object])

NOT_APPLICABLE = "not applicable: "
"""The start of the reason of a skip that follows from the test's parameters, not from the host."""


def fixture_needs(*names: str) -> Callable[[_Function], _Function]:
    """Declare capabilities for all tests that use a fixture. Put this below `@pytest.fixture`."""

    def declare(fixture: _Function) -> _Function:
        vars(fixture)["needs"] = names
        return fixture

    return declare


def expand(names: Iterable[str]) -> list[str]:
    """Return the capabilities with all their prerequisites, each after its own prerequisites."""
    expanded: list[str] = []
    for name in names:
        if name not in CAPABILITIES:
            raise LookupError(f"unknown capability {name!r}: see tests/capabilities/catalogue.py")
        expanded += [*expand(CAPABILITIES[name].needs), name]
    return list(dict.fromkeys(expanded))


def programs(names: Iterable[str]) -> list[str]:
    """Return the programs among the capabilities and their prerequisites."""
    return [name for name in expand(names) if name in PROGRAMS]


def host_features(names: Iterable[str]) -> list[str]:
    """Return the capabilities and prerequisites that unpacking a program cannot provide."""
    return [name for name in expand(names) if not programs([name])]


def first_missing(*names: str) -> str | None:
    """Return a capability that this host lacks. Host features come first, as the root cause."""
    for name in (*host_features(names), *expand(names)):
        if not _probe(name):
            return name
    return None


def can_unpack(name: str) -> bool:
    """Return whether a capability is a program that works on this host once it is unpacked."""
    return name in PROGRAMS and (PROGRAMS[name].is_movable or has("mounts"))


def has(*names: str) -> bool:
    return first_missing(*names) is None


@functools.cache
def _probe(name: str) -> bool:
    return CAPABILITIES[name].probe()
