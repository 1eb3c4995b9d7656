"""Reads configuration files: settings, policies and kubeconfigs.

Files may have a byte order mark or use UTF-16, as PowerShell's `>` produces. Every problem raises a
ValueError that names the file and the cause, and also the line and field if they are known.
"""

from __future__ import annotations

import codecs
import contextlib
import difflib
import logging
import re
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, TypeVar

import yaml

from cluster.machinery.codec import json_codec, yaml_codec
from cluster.machinery.codec.yaml_scalars import ConfigLoader, Loader
from cluster.machinery.errors import BadRequest
from cluster.machinery.meta import Object

log = logging.getLogger(__name__)

Fields = Mapping[str, Any]
"""The type of each field: `bool`, `int`, `float`, `str`, `object` (any value), `[type]` for a list,
or nested Fields. The name "*" matches every other field."""
T = TypeVar("T")

_TRUE = ("true", "yes", "y", "on", "1")
_PASTED = (
    (re.compile(rb"^```"), "the line is a Markdown code fence; remove it"),
    (re.compile(rb"^\s*//"), "// does not start a comment in YAML or JSON; remove the line"),
    (re.compile(rb"(^ *|:)\xc2\xa0"), "the line has a no-break space; replace it with a space"),
)
"""Causes of syntax errors in pasted text. The parser often reports a later line."""
_EXPECTED = {
    bool: "true or false, without quotes",
    int: "an integer",
    float: "a number",
    str: "a string",
    list: "a list",
    dict: "a mapping",
}

_MARKS = {
    codecs.BOM_UTF8: "utf-8-sig",
    codecs.BOM_UTF32_LE: "utf-32",  # starts with the same bytes as UTF-16's
    codecs.BOM_UTF32_BE: "utf-32",
    codecs.BOM_UTF16_LE: "utf-16",
    codecs.BOM_UTF16_BE: "utf-16",
}


class FieldError(ValueError):
    """An error in a field such as `rules[0].level`. `locating` adds the field's line number."""

    def __init__(self, field: str, message: str) -> None:
        super().__init__(message)
        self.field = field


def text(data: bytes, path: str) -> str:
    encoding = _encoding(data)
    try:
        return data.decode(encoding)
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        why = f"byte 0x{data[error.start]:02x} is not {encoding.upper()}; save the file as UTF-8"
        raise ValueError(f"{path}:{line}: {why}") from None


def _encoding(data: bytes) -> str:
    """Detect the encoding from the byte order mark, or else from an ASCII first character."""
    marked = next((name for mark, name in _MARKS.items() if data.startswith(mark)), "")
    if marked:
        return marked
    if data[1:2] == b"\0":
        return "utf-16-le"
    return "utf-16-be" if data[:1] == b"\0" else "utf-8"


def read(
    data: bytes,
    path: str,
    use: Callable[[Object], T],
    fields: Fields | None = None,
    *,
    lenient: bool = False,
) -> T:
    """Parse a file and return the result of calling `use` on its contents.

    Errors from `use` are prefixed with the file name and line number.
    """
    document = parse(data, path, fields, lenient=lenient)
    with locating(data, path):
        return use(document)


def parse(data: bytes, path: str, fields: Fields | None = None, *, lenient: bool = False) -> Object:
    """Return the YAML or JSON object in a file. An empty file gives an empty object.

    The types of `fields` are checked, and other fields are allowed. See `load` for `lenient`.
    """
    found = load(data, path, lenient=lenient)
    if not isinstance(found, dict | None):
        raise ValueError(f"{path}: not a YAML object")
    with locating(data, path):
        check(found or {}, fields or {})
    return found or {}


def load(data: bytes, path: str, *, lenient: bool = False, yaml_1_1: bool = False) -> Any:
    """Return the first document of a file, or None if the file is empty.

    Content that would be ignored, such as a duplicate key or a second document, is an error. With
    `lenient`, it is only logged as a warning, for formats in which Kubernetes accepts it. With
    `yaml_1_1`, scalars follow YAML 1.1 instead of the Kubernetes rules: `y` is a string, `1.0` is a
    float, and keys may be numbers.
    """
    documents, source = parse_all(data, path, ConfigLoader), text(data, path)
    for line, problem in _dropped(source):
        if not lenient:
            raise ValueError(f"{path}:{line}: {problem}")
        log.warning("%s:%d: %s", path, line, problem)
    if yaml_1_1:
        with contextlib.suppress(yaml.YAMLError, ValueError):
            documents = [each for each in yaml.safe_load_all(source) if each is not None]
    return next(iter(documents), None)


class _VerbatimLoader(Loader):
    """Reads numbers and booleans as strings."""


for _tag in ("bool", "int", "float"):
    _VerbatimLoader.add_constructor(f"tag:yaml.org,2002:{_tag}", lambda _, node: node.value)


def verbatim(data: bytes, path: str) -> Object:
    """Return the object in a valid file, with scalars such as 010, 1.10 and `no` as written."""
    try:
        return next(filter(None, yaml.load_all(text(data, path), _VerbatimLoader)), {})
    except yaml.YAMLError:
        return parse(data, path)  # Some valid JSON is not valid YAML.


def restore_strings(value: Any, written: Any, expected: Any) -> Any:
    """Replace each number in a field of type `str` by its text in `written`, from `verbatim`."""
    if isinstance(expected, dict) and isinstance(value, dict):
        return {
            name: restore_strings(
                each, written.get(name, each), expected.get(name, expected.get("*"))
            )
            for name, each in value.items()
        }
    if isinstance(expected, list) and isinstance(value, list):
        pairs = zip(value, written, strict=True)
        return [restore_strings(each, source, expected[0]) for each, source in pairs]
    return written if expected is str and type(value) in (int, float) else value


def _nodes(source: str) -> list[yaml.Node]:
    """Return the syntax tree of each document that is not empty."""
    try:
        return [each for each in yaml.compose_all(source, Loader) if each.value != ""]
    except yaml.YAMLError:
        return []  # Some valid JSON, such as an escaped surrogate pair, is not valid YAML.


def _dropped(source: str) -> Iterator[tuple[int, str]]:
    """Yield the line number and a description for each duplicate key and for a second document."""
    documents = _nodes(source)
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
    """Yield the duplicate keys of a mapping.

    Merge keys, and keys that repeat the same scalar value, are not reported.
    """
    first: dict[str, tuple[int, Any]] = {}
    for key, value in mapping.value:
        name, line = str(key.value), key.start_mark.line + 1
        first_line, first_value = first.setdefault(name, (line, value))
        if first_value.value != value.value and name != "<<":
            yield line, f'duplicate key "{name}", first set on line {first_line}; remove one'


def parse_all(data: bytes, path: str, loader: type[Loader] = Loader) -> list[Any]:
    """Parse all non-empty documents of a file."""
    body = text(data, path).encode()
    if body.lstrip()[:1] == b"{":
        with contextlib.suppress(BadRequest):
            return [json_codec.decode(body)]
    try:
        return yaml_codec.decode_all(body, loader)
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
    closed: bool = False,
) -> Object:
    """Parse a file that must have the given kind and one of the given apiVersions.

    `fields` and `closed` are passed to `check`.
    """
    found = parse(data, path, lenient=lenient)
    with locating(data, path):
        check_kind(found, kind, versions)
        check(found, {**strings("kind", "apiVersion"), **(fields or {})}, closed=closed)
    return found


def check_kind(document: Mapping[str, Any], kind: str, versions: Sequence[str]) -> None:
    """Raise FieldError unless the document has this kind and one of these apiVersions."""
    for field, allowed in (("kind", [kind]), ("apiVersion", versions)):
        if (found := document.get(field)) not in allowed:
            shown = f"{field} {found!r}" if found else f"no {field}"
            expected = f"expected apiVersion {versions[0]} and kind {kind}"
            raise FieldError(field, f"{expected}, found {shown}")


def strings(*names: str) -> Fields:
    return dict.fromkeys(names, str)


def check(value: Any, expected: Any, field: str = "", *, closed: bool = False) -> None:
    """Raise FieldError if a value has the wrong type or, with `closed`, an unknown field."""
    kind = type(expected) if isinstance(expected, list | dict) else expected
    if not _is_readable_as(value, kind):
        raise FieldError(field, f"{field}: expected {_EXPECTED[kind]}, found {_shown(value)}")
    for number, each in enumerate(value if kind is list else ()):
        check(each, expected[0], f"{field}[{number}]", closed=closed)
    for name, each in value.items() if kind is dict else ():
        place = f"{field}.{name}" if field else name
        inner = expected.get(name, expected.get("*"))
        if inner is None and closed:
            raise _unknown_field(place, name, expected)
        # Readers treat an empty value as an unset field, but would read `false` as the number 0.
        if inner is not None and (each or (each is False and inner in (int, float))):
            check(each, inner, place, closed=closed)


def unknown_fields(value: Any, expected: Any, field: str = "") -> Iterator[FieldError]:
    """Yield an error for each unknown field, for formats that only warn about such fields."""
    if isinstance(expected, list) and isinstance(value, list):
        for number, each in enumerate(value):
            yield from unknown_fields(each, expected[0], f"{field}[{number}]")
    elif isinstance(expected, dict) and isinstance(value, dict):
        for name, each in value.items():
            place = f"{field}.{name}" if field else name
            inner = expected.get(name, expected.get("*"))
            if inner is None:
                yield _unknown_field(place, name, expected)
            yield from unknown_fields(each, inner, place)


def _unknown_field(place: str, name: str, expected: Fields) -> FieldError:
    near = difflib.get_close_matches(name, expected, 1)
    hint = f"did you mean {near[0]}?" if near else f"use {', '.join(sorted(expected))}"
    return FieldError(place, f'unknown field "{place}": {hint}')


def _is_readable_as(value: Any, kind: type) -> bool:
    """Return whether a value has the expected type or can be converted to it, like "10" to int."""
    if kind is bool:
        return not value or str(value).lower() in _TRUE
    if kind in (int, float):
        try:
            kind(str(value))
        except ValueError:
            return False
        return True
    if kind is str:
        return not isinstance(value, bool | list | dict)
    return isinstance(value, kind)


def _shown(value: Any) -> str:
    """Describe a value without showing a string that could be a secret."""
    if isinstance(value, list | dict):
        return _EXPECTED[type(value)]
    if isinstance(value, str):
        return f'the string "{value}"' if len(value) <= len("disabled") else "a string"
    return json_codec.encode(value).decode()


@contextlib.contextmanager
def locating(data: bytes, path: str) -> Iterator[None]:
    """Prefix each ValueError with the file's name and, for a FieldError, the field's line."""
    try:
        yield
    except FieldError as error:
        raise ValueError(locate(error, data, path)) from None
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from error


def locate(error: FieldError, data: bytes, path: str) -> str:
    """Return the error's message, prefixed with the file's name and the field's line."""
    lines = [f":{_line(node, error.field)}" for node in _nodes(text(data, path))[:1]]
    return f"{path}{''.join(lines)}: {error}"


def _line(node: yaml.Node, field: str) -> int:
    """Return the line of a field, or of its closest ancestor that is in the file."""
    start, rest = node, f"{field}."
    while True:
        children = []
        if isinstance(node, yaml.MappingNode):
            children = [(str(key.value), key, value) for key, value in node.value]
        elif isinstance(node, yaml.SequenceNode):
            children = [(f"[{number}]", each, each) for number, each in enumerate(node.value)]
        matches = [each for each in children if rest.startswith((f"{each[0]}.", f"{each[0]}["))]
        if not matches:
            return int(start.start_mark.line) + 1
        # Keys may contain dots, so the longest match wins; among duplicates, the last one is read.
        name, start, node = max(reversed(matches), key=lambda each: len(each[0]))
        rest = rest.removeprefix(name).removeprefix(".")


def _describe(error: BadRequest, path: str, body: bytes) -> str:
    cause = error.__cause__
    if not isinstance(cause, yaml.MarkedYAMLError) or cause.problem_mark is None:
        return f"{path}: {error}"
    mark = cause.problem_mark
    for number, earlier in enumerate(body.splitlines()[: mark.line + 1], 1):
        for pattern, hint in _PASTED:
            if pattern.search(earlier):
                return f"{path}:{number}: {hint} (line {mark.line + 1}: {cause.problem})"
    problem = cause.problem or cause.context
    line = b"".join(body.splitlines()[mark.line : mark.line + 1])
    if b"\t" in line.removesuffix(line.lstrip()) and not body.lstrip().startswith(b"{"):
        problem = "the line is indented with a tab; YAML requires spaces"
    return f"{path}:{mark.line + 1}:{mark.column + 1}: {problem}"
