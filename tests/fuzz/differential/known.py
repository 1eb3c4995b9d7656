"""The documented differences from kube-apiserver, read from the table in `known.yaml`."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import yaml
from fuzz.differential.comparison import Difference

_NOT_PATTERNS = ("name", "continues")


@cache
def table() -> list[dict[str, Any]]:
    return list(yaml.safe_load((Path(__file__).parent / "known.yaml").read_text()) or ())


def _last_field(place: str) -> str:
    return re.sub(r"\[.*?\]| .*", "", place).rpartition(".")[2]


def _values_of(change: Any, field: str) -> Iterator[Any]:
    """Yield the values that a body or a JSON patch has for the fields with this name."""
    if isinstance(change, list):
        for item in change:
            yield from _values_of(item, field)
    elif isinstance(change, dict):
        if field in change:
            yield change[field]
        elif "op" in change and field in change.get("path", "").split("/"):
            yield change.get("value")
        yield from _values_of(list(change.values()), field)


def explanation(difference: Difference) -> dict[str, Any] | None:
    """Return the first entry whose patterns all match the whole of their texts."""
    if difference.aspect == "wording":
        return None
    request = difference.request
    texts = {
        "kind": difference.kind,
        "url": request.url,
        "verb": request.verb,
        "subresource": request.subresource,
        "body": json.dumps(request.body),
        "change": json.dumps(difference.change),
        "sent": json.dumps(list(_values_of(difference.change, _last_field(difference.place)))),
        "stored": json.dumps(difference.stored),
        "announced": str(difference.is_announced),
        "aspect": difference.aspect,
        "place": difference.place,
        "ours": difference.ours,
        "peer": difference.peer,
    }
    for entry in table():
        patterns = {key: pattern for key, pattern in entry.items() if key not in _NOT_PATTERNS}
        if all(re.fullmatch(pattern, texts[key], re.S) for key, pattern in patterns.items()):
            return entry
    return None
