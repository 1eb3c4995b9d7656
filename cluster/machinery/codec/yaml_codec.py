"""Decodes YAML into JSON's data types."""

from __future__ import annotations

import contextlib
import io
from collections.abc import Callable
from functools import lru_cache
from typing import Any

import yaml

from cluster.machinery import limits
from cluster.machinery.codec import json_codec, yaml_simple
from cluster.machinery.codec.yaml_scalars import Dumper, Loader, to_json
from cluster.machinery.errors import BadRequest

MAX_EXPANSION, FREE_NODES = 100, 1000
"""Aliases may multiply the number of nodes by 100, as in kube-apiserver, or expand to 1000."""
MAX_TAG_DIRECTIVES = 1000
"""libyaml compares each %TAG directive with all earlier ones in a single call."""
_OPENERS = (b"[", b"{", b"-", b":", b"?")
_MAPPING_START = yaml.MappingStartEvent(None, None, True, flow_style=False)
_MAPPING_END = yaml.MappingEndEvent()


def decode(body: bytes) -> dict[str, Any]:
    """Decode the first document. Raises BadRequest unless it is a mapping.

    A JSON body is read by the JSON decoder, which is faster and accepts any character in strings.
    """
    if body.lstrip()[:1] == b"{":
        with contextlib.suppress(BadRequest):
            return json_codec.decode(body)
    documents = [simple] if (simple := yaml_simple.decode(body)) else decode_all(body)
    if not documents or not isinstance(documents[0], dict):
        raise BadRequest("the body must be a YAML mapping")
    first: dict[str, Any] = documents[0]
    return first


def tokens(body: bytes) -> int:
    """Estimate the number of entries in YAML text without aliases. It is never too low."""
    return sum(map(body.count, (*_OPENERS, b",")))


def decode_all(body: bytes, loader: type[Loader] = Loader) -> list[Any]:
    """Decode all non-empty documents of a YAML stream."""
    try:
        _check_limits(body)
        loaded = list(yaml.load_all(body, Loader=loader))
        return [to_json(document) for document in loaded if document is not None]
    except (yaml.YAMLError, ValueError) as error:
        raise BadRequest(f"error converting YAML to JSON: {error}") from error
    except RecursionError:
        raise BadRequest("the YAML is nested too deeply, or in itself") from None


def duplicate_fields(body: bytes) -> list[str]:
    """Return `line 3: key "a" already set in map` for each duplicate key."""
    if yaml_simple.decode(body):
        return []
    found: list[str] = []
    try:
        _check_limits(body)
        waiting = list(yaml.compose_all(body, Loader=Loader))
    except yaml.YAMLError as error:
        raise BadRequest(f"error converting YAML to JSON: {error}") from error
    seen: set[int] = set()  # aliases refer to nodes that were already visited
    while waiting:
        node = waiting.pop()
        if id(node) in seen:
            continue
        seen.add(id(node))
        if isinstance(node, yaml.MappingNode):
            found += _repeated([key for key, _ in node.value])
            waiting += [value for _, value in node.value]
        elif isinstance(node, yaml.SequenceNode):
            waiting += node.value
    return sorted(found, key=lambda text: int(text.removeprefix("line ").partition(":")[0]))


def _repeated(keys: list[Any]) -> list[str]:
    known: set[str] = set()
    found = []
    for key in keys:
        if key.value in known:
            line = key.start_mark.line + 1
            found.append(f'line {line}: key "{key.value}" already set in map')
        known.add(str(key.value))
    return found


def _check_limits(body: bytes) -> None:
    """Reject YAML that is nested too deeply or whose aliases expand too much.

    The check runs before any node is built, because libyaml's composer recurses in C and deep
    nesting would crash the process.
    """
    if body.replace(b"\0", b"").count(b"%TAG") > MAX_TAG_DIRECTIVES:  # UTF-16 has zero bytes.
        raise BadRequest(f"the YAML has more than {MAX_TAG_DIRECTIVES} %TAG directives")
    if b"*" not in body and sum(map(body.count, _OPENERS)) < limits.MAX_DEPTH // 2:
        return
    expansion = _Expansion()
    for event in yaml.parse(body, Loader=Loader):
        expansion.add(event)


class _Expansion:
    """Measures a stream of parser events as if every alias were replaced by its anchor's node."""

    def __init__(self) -> None:
        self._written = self._nodes = self._chars = self._deepest = 0
        self._open: list[tuple[str | None, int, int, int]] = []
        """For each open collection: its anchor, and nodes, characters and depth before it."""
        self._anchors: dict[str | None, tuple[int, int, int]] = {}
        """Nodes, characters and height of each anchored node."""

    def add(self, event: Any) -> None:
        """Count one event. Raises BadRequest as soon as a limit is exceeded."""
        if isinstance(event, yaml.ScalarEvent):
            size = self._anchors[event.anchor] = 1, len(event.value), 1
            self._grow(*size)
        elif isinstance(event, yaml.CollectionStartEvent):
            before = event.anchor, self._nodes, self._chars, self._deepest
            self._deepest = 0
            self._grow(1, 0, 1)
            self._open.append(before)
        elif isinstance(event, yaml.CollectionEndEvent):
            anchor, nodes, chars, deepest = self._open.pop()
            height = self._deepest - len(self._open)
            self._anchors[anchor] = self._nodes - nodes, self._chars - chars, height
            self._deepest = max(self._deepest, deepest)
        elif isinstance(event, yaml.AliasEvent):
            if any(anchor == event.anchor for anchor, *_ in self._open):
                raise BadRequest("the YAML is nested too deeply, or in itself")
            # The loader reports an unknown anchor, with its line.
            self._grow(*self._anchors.get(event.anchor, (1, 0, 1)))
            self._check_aliases()

    def _grow(self, nodes: int, chars: int, height: int) -> None:
        self._written += 1
        self._nodes += nodes
        self._chars += chars
        self._deepest = max(self._deepest, len(self._open) + height)
        if self._deepest > limits.MAX_DEPTH:
            raise BadRequest(f"the YAML is nested more than {limits.MAX_DEPTH} deep")
        if self._nodes > limits.MAX_VALUES:
            raise BadRequest(f"the YAML expands to more than {limits.MAX_VALUES} nodes; split it")

    def _check_aliases(self) -> None:
        too_many = self._nodes > max(FREE_NODES, MAX_EXPANSION * self._written)
        if too_many or self._chars > limits.MAX_OBJECT_BYTES:
            raise BadRequest(
                f"the YAML has excessive aliasing: its first {self._written} nodes expand to "
                f"{self._nodes} nodes and {self._chars} characters; use fewer aliases"
            )


def encode(obj: Any, *, sort_keys: bool = True) -> bytes:
    """Encode one YAML document.

    This avoids `yaml.dump`, which would hold the GIL while it serializes and frees a whole tree of
    nodes.
    """
    text = io.StringIO()
    dumper = Dumper(text)

    @lru_cache(maxsize=4096, typed=True)  # The items of a list repeat most keys and many values.
    def scalar(value: Any) -> yaml.ScalarEvent:
        node = dumper.represent_data(value)
        plain = node.tag == dumper.resolve(yaml.ScalarNode, node.value, (True, False))
        implicit = plain, node.tag == dumper.DEFAULT_SCALAR_TAG
        return yaml.ScalarEvent(None, node.tag, implicit, node.value, style=node.style)

    dumper.open()
    dumper.emit(yaml.DocumentStartEvent())
    _emit(dumper, obj, scalar, sort_keys)
    dumper.emit(yaml.DocumentEndEvent())
    dumper.close()
    return text.getvalue().encode()


def _emit(
    dumper: Dumper, value: Any, scalar: Callable[[Any], yaml.ScalarEvent], sort_keys: bool
) -> None:
    if isinstance(value, dict):
        dumper.emit(_MAPPING_START)
        for key in sorted(value, key=str) if sort_keys else value:
            dumper.emit(scalar(key))
            _emit(dumper, value[key], scalar, sort_keys)
        dumper.emit(_MAPPING_END)
    elif isinstance(value, list | tuple):
        dumper.emit(yaml.SequenceStartEvent(None, None, True, flow_style=False))
        for item in value:
            _emit(dumper, item, scalar, sort_keys)
        dumper.emit(yaml.SequenceEndEvent())
    else:
        dumper.emit(scalar(value))
