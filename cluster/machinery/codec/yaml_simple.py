"""Decodes typical manifests without PyYAML's tree of nodes, which takes most of a request's time.

Block YAML with one entry per line is read by indentation. libyaml parses every value that needs
more than a regular expression, and every other document.
"""

from __future__ import annotations

import contextlib
import re
from typing import Any

import yaml

from cluster.machinery.codec.yaml_scalars import KEYWORDS, Loader, plain
from cluster.machinery.errors import BadRequest

BYTES_MAX, DEPTH_MAX = 64 * 1024, 50
"""Without aliases, YAML within these bounds cannot exceed any limit."""
_PRINTABLE = bytes(range(32, 127)) + b"\n"
_LINE = re.compile(
    r"""( *+)(- ++|)(?:([A-Za-z][\w./-]{0,400}+):(?: ++|(?=\n))|)"""
    r"""(?:(-*+[\w/][^ \n]*+(?<!:))|("[^"\\\n]*+"|'[^'\n]*+')|#.*|(.*))\n""",
    re.ASCII,
)
"""The indentation, a dash, a key, and then a plain word, a quoted string or another value."""
_UNSUITED = yaml.YAMLError, ValueError, BadRequest


def decode(body: bytes) -> dict[str, Any] | None:
    """Decode one valid mapping with unique string keys, and without anchors or tags.

    Returns None for any other body, which `yaml_codec` must then decode.
    """
    if len(body) > BYTES_MAX or b"%TAG" in body or b"\0" in body:
        return None
    if not body.translate(None, _PRINTABLE):
        with contextlib.suppress(*_UNSUITED):
            return _from_lines(body.decode().removeprefix("---\n")) or None
    with contextlib.suppress(*_UNSUITED):
        return _from_events(body, DEPTH_MAX)
    return None


def _from_lines(text: str) -> dict[str, Any]:
    """Build the mapping. Raises ValueError at the first line that is not an ordinary entry."""
    root: dict[str, Any] = {}
    node: Any = root
    level, open_key, parents = 0, "", list[tuple[int, Any]]()
    for spaces, dash, key, word, quoted, other in _LINE.findall(text + "\n"):
        has_value, indent = word or quoted or other, len(spaces)
        if not (dash or key or has_value):
            continue
        if open_key and (indent > level or (dash and indent == level)):
            parents.append((level, node))
            node[open_key] = [] if dash else {}
            level, node = indent, node[open_key]
        while indent < level or (indent == level and not dash and type(node) is list):
            level, node = parents.pop()
        if indent != level or (dash and type(node) is dict) or len(parents) >= DEPTH_MAX:
            raise ValueError
        if word:
            value = plain(word)
        else:
            value = _inline(other, len(parents)) if other else quoted[1:-1] if quoted else None
        open_key = "" if has_value else key
        if dash and has_value and not key:
            node.append(value)
            continue
        if dash:
            parents.append((level, node))
            node.append({})
            level, node = indent + len(dash), node[-1]
        if not key or key in node or key in KEYWORDS:
            raise ValueError
        node[key] = value
    return root


def _inline(text: str, depth: int) -> Any:
    if text.startswith(("|", ">")):
        raise ValueError
    if text in ("[]", "{}"):
        return [] if text == "[]" else {}
    return _from_events(f"k: {text}".encode(), DEPTH_MAX - depth)["k"]


def _from_events(body: bytes, depth_left: int) -> dict[str, Any]:
    loader = Loader(body)
    *_, first = (loader.get_event() for _ in range(3))  # The stream and the document start.
    value = _build(loader, first, depth_left)
    *_, last = (loader.get_event() for _ in range(2))
    if not isinstance(value, dict) or not isinstance(last, yaml.StreamEndEvent):
        raise ValueError
    return value


def _build(loader: Any, event: Any, depth_left: int) -> Any:
    """Build the value that begins with `event`. Raises ValueError if it is not simple."""
    if event is None or event.anchor or event.tag or not depth_left:
        raise ValueError
    if type(event) is yaml.ScalarEvent:
        return plain(event.value) if event.implicit[0] else event.value
    items, next_event = [], loader.get_event
    while not isinstance(inner := next_event(), yaml.CollectionEndEvent):
        items.append(_build(loader, inner, depth_left - 1))
    if type(event) is yaml.SequenceStartEvent:
        return items
    keys = items[::2]
    if not {*map(type, keys)} <= {str} or "<<" in keys or len({*keys}) < len(keys):
        raise ValueError
    return dict(zip(keys, items[1::2], strict=True))
