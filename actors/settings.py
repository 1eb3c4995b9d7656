"""Converts a component's config into a frozen dataclass of typed settings.

scripts/generate-settings copies the docstring below each setting into the docs.
"""

from __future__ import annotations

import dataclasses
import difflib
from collections.abc import Mapping
from typing import Any, TypeVar, get_type_hints

T = TypeVar("T")

POSITIVE = "0 stands for the default, as null does for every setting"
"""Marks a setting for which 0 selects the default: `Annotated[float, POSITIVE]`."""


def read(kind: type[T], config: Mapping[str, Any]) -> T:
    """Convert a config mapping to an instance of the settings dataclass `kind`.

    Raises ValueError for an unknown, missing or invalid setting.
    """
    types, needed = _fields(kind)
    for name in config:
        if name not in types:
            raise ValueError(_unknown(kind, name, list(types)))
    given = {
        name: _converted(name, value, types[name])
        for name, value in config.items()
        if not _is_default(value, types[name])
    }
    if missing := [name for name in needed if name not in given]:
        raise ValueError(f"{_component(kind)} needs the settings {', '.join(missing)}")
    return kind(**given)


def _fields(kind: Any) -> tuple[Mapping[str, Any], tuple[str, ...]]:
    """Return the type of each field, and the names of the required fields."""
    fields = dataclasses.fields(kind)
    needed = [f.name for f in fields if f.default is f.default_factory is dataclasses.MISSING]
    return get_type_hints(kind, include_extras=True), tuple(needed)


def _is_default(value: Any, type_: Any) -> bool:
    return value is None or (not value and POSITIVE in getattr(type_, "__metadata__", ()))


def _unknown(kind: type, name: str, known: list[str]) -> str:
    near = difflib.get_close_matches(name, known, n=1)
    hint = f"did you mean {near[0]}?" if near else f"expected one of {', '.join(sorted(known))}"
    return f"{_component(kind)} has no setting {name}: {hint}"


def _component(kind: type) -> str:
    return kind.__name__.removesuffix("Settings")


def _converted(name: str, value: Any, type_: Any) -> Any:
    """Convert a scalar to the field's type. Numbers may be given as text."""
    plain = getattr(type_, "__origin__", type_)
    if plain not in (int, float, str):
        return value
    try:
        return plain(value)
    except (TypeError, ValueError) as error:
        raise ValueError(f"{name}: {error}") from None
