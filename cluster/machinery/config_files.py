"""What stands in files that people write: settings, policies, kubeconfigs. Pure.

Editors and shells save text in several ways: with a byte-order mark, or as UTF-16, as PowerShell's
`>` does. What is not understood is a ValueError that names the file, the line and the cause.
"""

from __future__ import annotations

import codecs
import contextlib
import difflib
import logging
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import yaml

from cluster.machinery.codec import json_codec, yaml_codec
from cluster.machinery.codec.yaml_scalars import Loader
from cluster.machinery.errors import BadRequest
from cluster.machinery.meta import Object

log = logging.getLogger(__name__)

Fields = Mapping[str, Any]
"""By name, each with its own fields; none: whatever it has."""

_MARKS = {
    codecs.BOM_UTF8: "utf-8-sig",
    codecs.BOM_UTF32_LE: "utf-32",  # it begins as UTF-16's does
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}


def text(data: bytes, path: str) -> str:
    encoding = _encoding(data)
    try:
        return data.decode(encoding)
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        why = f"byte 0x{data[error.start]:02x} is not {encoding.upper()}; save the file as UTF-8"
        raise ValueError(f"{path}:{line}: {why}") from None


def _encoding(data: bytes) -> str:
    """By its mark; without one, the first character of these files is a plain one."""
    marked = next((name for mark, name in _MARKS.items() if data.startswith(mark)), "")
    if marked:
        return marked
    if data[1:2] == b"\0":
        return "utf-16-le"
    return "utf-16-be" if data[:1] == b"\0" else "utf-8"


def parse(data: bytes, path: str, *, lenient: bool = False) -> Object:
    """Return the YAML or JSON object in a file; an empty file is an empty object.

    Content that would be dropped is an error. With `lenient`, for formats in which Kubernetes
    accepts such content, it is logged as a warning.
    """
    found: Any = next(iter(parse_all(data, path)), {})
    if not isinstance(found, dict):
        raise ValueError(f"{path}: not a YAML object")
    for line, problem in _dropped(text(data, path)):
        if not lenient:
            raise ValueError(f"{path}:{line}: {problem}")
        log.warning("%s:%d: %s", path, line, problem)
    return found


def _dropped(source: str) -> Iterator[tuple[int, str]]:
    """Yield the line and description of a second document and of each duplicate key."""
    try:
        documents = [each for each in yaml.compose_all(source, Loader) if each.value != ""]
    except yaml.YAMLError:
        return  # Some valid JSON, such as an escaped surrogate pair, is not valid YAML.
    for extra in documents[1:2]:
        yield extra.start_mark.line + 1, "a second YAML document is not read; remove it"
    waiting, seen = documents[:1], set()
    while waiting:
        node = waiting.pop()
        if id(node) in seen:
            continue
        seen.add(id(node))
        if isinstance(node, yaml.MappingNode):
            yield from _duplicates(node)
            waiting += [value for _, value in node.value]
        elif isinstance(node, yaml.SequenceNode):
            waiting += node.value


def _duplicates(mapping: yaml.MappingNode) -> Iterator[tuple[int, str]]:
    """Yield repeated keys, except merge keys and keys that repeat the same scalar."""
    first: dict[str, tuple[int, Any]] = {}
    for key, value in mapping.value:
        name, line = str(key.value), key.start_mark.line + 1
        first_line, first_value = first.setdefault(name, (line, value))
        if first_value.value != value.value and name != "<<":
            yield line, f'duplicate key "{name}", first set on line {first_line}; remove one'


def parse_all(data: bytes, path: str) -> list[Any]:
    """Every document of a file that is not empty."""
    body = text(data, path).encode()
    if body.lstrip()[:1] == b"{":
        with contextlib.suppress(BadRequest):
            return [json_codec.decode(body)]
    try:
        return yaml_codec.decode_all(body)
    except BadRequest as error:
        raise ValueError(_describe(error, path, body)) from None


def of_kind(
    data: bytes,
    path: str,
    kind: str,
    versions: Sequence[str],
    fields: Fields | None = None,
    *,
    lenient: bool = False,
) -> Object:
    """`parse`, of a file that must be of this kind, in one of these apiVersions. `fields`: those
    that it may have."""
    found = parse(data, path, lenient=lenient)
    if found.get("kind") != kind or found.get("apiVersion") not in versions:
        raise ValueError(f"{path}: not an {kind} of {versions[0]}")
    if fields is not None:
        _refuse_unknown(found, {"kind": {}, "apiVersion": {}, **fields}, path, "")
    return found


def named(*names: str) -> Fields:
    """Fields that have no fields themselves."""
    return {name: {} for name in names}


def _refuse_unknown(given: Any, fields: Fields, path: str, at: str) -> None:
    """A rule under a name that nobody reads would not be kept."""
    for number, each in enumerate(given if isinstance(given, list) else ()):
        _refuse_unknown(each, fields, path, f"{at}[{number}]")
    for name, value in given.items() if isinstance(given, dict) else ():
        place = f"{at}.{name}".lstrip(".")
        if fields and name not in fields:
            near = difflib.get_close_matches(str(name), fields, 1)
            hint = f"did you mean {near[0]}?" if near else f"there are {', '.join(sorted(fields))}"
            raise ValueError(f'{path}: unknown field "{place}": {hint}')
        _refuse_unknown(value, fields.get(name) or {}, path, place)


def _describe(error: BadRequest, path: str, body: bytes) -> str:
    cause = error.__cause__
    if not isinstance(cause, yaml.MarkedYAMLError) or cause.problem_mark is None:
        return f"{path}: {error}"
    mark = cause.problem_mark
    problem = cause.problem or cause.context
    line = b"".join(body.splitlines()[mark.line : mark.line + 1])
    if b"\t" in line.removesuffix(line.lstrip()) and not body.lstrip().startswith(b"{"):
        problem = "the line is indented with a tab; YAML requires spaces"
    return f"{path}:{mark.line + 1}:{mark.column + 1}: {problem}"
