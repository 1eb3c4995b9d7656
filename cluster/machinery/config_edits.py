"""Changes a YAML or JSON file's content, and keeps the text of the unchanged parts. No I/O."""

from __future__ import annotations

import contextlib
import json
import re
import textwrap
from typing import Any

import yaml

from cluster.machinery import config_files
from cluster.machinery.codec import yaml_codec
from cluster.machinery.codec.yaml_scalars import ConfigLoader, Loader
from cluster.machinery.meta import Object

Edit = tuple[int, int, str]
"""A range of lines, and the text that replaces them."""


def updated(source: str, document: Object) -> str:
    """Return a valid file's text with `document` as its first document.

    Only the top-level fields and list items that differ are rewritten, so comments elsewhere stay.
    If the layout prevents that, as aliases of a changed item do, the whole file is encoded again.
    """
    original, *others = _documents(source) or [{}]
    if source.lstrip().startswith("{") and not others:
        return json.dumps(document, indent=2) + "\n"
    with contextlib.suppress(ValueError, yaml.YAMLError):
        text = source.replace("\r\n", "\n")
        for key, value in document.items():
            if key not in original or original[key] != value:
                text = _with_field(text, key, original.get(key), value)
        if _documents(text) == [document, *others]:
            return text.replace("\n", "\r\n") if "\r\n" in source else text
    return "---\n".join(map(_encode, [document, *others]))


def _documents(text: str) -> list[Any]:
    return config_files.parse_all(text.encode(), "", ConfigLoader)


def _with_field(text: str, key: str, old: Any, new: Any) -> str:
    lines = [f"{line}\n" for line in text.splitlines()]
    roots = (node for node in yaml.compose_all(text, Loader) if isinstance(node, yaml.MappingNode))
    if (root := next(roots, None)) is None:
        return "".join(lines) + _encode({key: new})
    for start, end, replacement in reversed(_field_edits(lines, root, key, old, new)):
        lines[start:end] = [replacement]
    return "".join(lines)


def _field_edits(
    lines: list[str], root: yaml.MappingNode, key: str, old: Any, new: Any
) -> list[Edit]:
    encoded = _encode({key: new}, root.start_mark.column)
    fields = {name.value: (name, value) for name, value in root.value}
    if key not in fields:
        return [(_end_line(root), _end_line(root), encoded)]
    name, value = fields[key]
    if comment := re.search(r" +#.*", lines[name.start_mark.line]):
        encoded = encoded.replace("\n", f"{comment[0]}\n", 1)
    if isinstance(value, yaml.SequenceNode) and not value.flow_style:
        edits = _item_edits(value, old, new)
        return edits if new else [(name.start_mark.line, _end_line(name), encoded), *edits]
    return [(name.start_mark.line, _end_line(value), encoded)]


def _item_edits(sequence: yaml.SequenceNode, old: list[Any], new: list[Any]) -> list[Edit]:
    """Replace or delete the items that are not in `new`, and append the remaining new items."""
    added = [_encode([item], sequence.start_mark.column) for item in new if item not in old]
    edits = []
    for node, item in zip(sequence.value, old, strict=True):
        if item not in new:
            edits.append((node.start_mark.line, _end_line(node), added.pop(0) if added else ""))
    return [*edits, (_end_line(sequence), _end_line(sequence), "".join(added))]


def _end_line(node: yaml.Node) -> int:
    """Return the index of the line after a node's last value."""
    # The end mark of a block also covers the comments that follow it.
    while isinstance(node, yaml.CollectionNode) and not node.flow_style:
        node = node.value[-1][1] if isinstance(node, yaml.MappingNode) else node.value[-1]
    line: int = node.end_mark.line
    return line + 1 if node.end_mark.column else line


def _encode(value: Any, indent: int = 0) -> str:
    return textwrap.indent(yaml_codec.encode(value, sort_keys=False).decode(), " " * indent)
