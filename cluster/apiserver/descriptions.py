"""The descriptions of types and fields that `kubectl explain` shows.

The schema tables contain no descriptions. They come from the docstrings of `lightkube-models`,
which are generated from upstream's documentation. That package's files are parsed as text and never
imported.
"""

from __future__ import annotations

import importlib.util
import re
import textwrap
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

_LIBRARY, _MODELS = "lightkube", "models"
_CLASS = re.compile(r'^class (\w+)\(DictMixin\):\n    r"""(.*?)^    """$', re.M | re.S)
_FIELD = re.compile(r"^\* \*\*(\w+)\*\* ``[^`]*`` - ", re.M)
_PARAMETERS = "**parameters**"


@dataclass(frozen=True, slots=True)
class Description:
    """The description of a type, and of its fields by JSON name."""

    text: str = ""
    fields: Mapping[str, str] = field(default_factory=dict)


NOTHING = Description()


class Descriptions:
    """Loads the descriptions of API types on demand."""

    def __init__(self, folder: Path | None = None) -> None:
        self._folder = folder or _installed()
        self._known: dict[str, Mapping[str, Description]] = {}

    def of(self, type_name: str) -> Description:
        """Return a type's description by its table name, such as "k8s.io.api.core.v1.Pod"."""
        *_, group, version, kind = type_name.split(".")
        module = f"{group}_{version}.py"
        if module not in self._known:
            self._known[module] = _read(self._folder / module)
        return self._known[module].get(kind, NOTHING)


def _installed() -> Path:
    spec = importlib.util.find_spec(_LIBRARY)
    places = list(spec.submodule_search_locations or ()) if spec is not None else []
    found = (Path(place, _MODELS) for place in places)
    return next((folder for folder in found if folder.is_dir()), Path(_MODELS))


def _read(module: Path) -> Mapping[str, Description]:
    """Parse the descriptions in a `lightkube-models` file, by kind. A missing file has none."""
    if not module.is_file():
        return {}
    return {kind: _parse(text) for kind, text in _CLASS.findall(module.read_text(encoding="utf-8"))}


def _parse(docstring: str) -> Description:
    first, _, rest = docstring.partition("\n")
    about, _, parameters = f"{first}\n{textwrap.dedent(rest)}".partition(_PARAMETERS)
    _, *parts = _FIELD.split(parameters)
    fields = dict(zip(parts[::2], map(_joined, parts[1::2]), strict=True))
    return Description(_joined(about), fields)


def _joined(text: str) -> str:
    """Unwrap the lines of each paragraph."""
    paragraphs = re.split(r"\n\s*\n", text.strip())
    return "\n\n".join(" ".join(paragraph.split()) for paragraph in paragraphs)
