"""Parses and evaluates label selectors and field selectors."""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import lru_cache
from typing import Any

from cluster.machinery.errors import BadRequest

Labels = Mapping[str, str]

_TOKEN = re.compile(r"\s*(==|!=|[=!<>(),]|[^\s=!<>(),]+)")
_NAME = re.compile(r"[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?")
_PREFIX = re.compile(r"[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*")
_INTEGER = re.compile(r"[+-]?[0-9]{1,64}")


@dataclass(frozen=True, slots=True)
class Requirement:
    """One label requirement. `operator` is "in", "notin", "exists", "!", "gt" or "lt"."""

    key: str
    operator: str
    values: tuple[str, ...] = ()

    def matches(self, labels: Labels) -> bool:
        """Return whether the labels satisfy the requirement. A missing label satisfies `notin`."""
        found = labels.get(self.key)
        if self.operator == "in":
            return found is not None and found in self.values
        if self.operator == "notin":
            return found is None or found not in self.values
        if self.operator == "exists":
            return found is not None
        if self.operator == "!":
            return found is None
        return found is not None and self._compares(found)

    def _compares(self, found: str) -> bool:
        number, bound = _integer(found), _integer(self.values[0])
        if number is None or bound is None:
            return False
        return number > bound if self.operator == "gt" else number < bound

    def __str__(self) -> str:
        if self.operator in ("exists", "!"):
            return self.key if self.operator == "exists" else f"!{self.key}"
        if self.operator in ("gt", "lt"):
            return f"{self.key}{'>' if self.operator == 'gt' else '<'}{self.values[0]}"
        if len(self.values) == 1:
            return f"{self.key}{'=' if self.operator == 'in' else '!='}{self.values[0]}"
        return f"{self.key} {self.operator} ({','.join(sorted(self.values))})"


def _integer(text: str) -> int | None:
    """Parse a 64-bit integer strictly. Python's `int` would also accept `1_0`."""
    number = int(text) if _INTEGER.fullmatch(text) else None
    return None if number is None or not -(2**63) <= number < 2**63 else number


@dataclass(frozen=True, slots=True)
class LabelSelector:
    """A label selector, which matches if all its requirements are satisfied.

    If `nothing` is set, the selector is absent and matches no object.
    """

    requirements: tuple[Requirement, ...] = ()
    nothing: bool = False

    def matches(self, labels: Labels | None) -> bool:
        """Whether an object with these labels is selected."""
        if self.nothing:
            return False
        found = labels or {}
        return all(requirement.matches(found) for requirement in self.requirements)

    @property
    def empty(self) -> bool:
        """Whether the selector has no requirements, and so matches everything."""
        return not self.requirements and not self.nothing

    def __str__(self) -> str:
        return ",".join(str(requirement) for requirement in self.requirements)


EVERYTHING = LabelSelector()
NOTHING = LabelSelector(nothing=True)


def is_label_key(key: str) -> bool:
    """Return whether a key is a qualified name of up to 63 characters, with an optional prefix."""
    prefix, slash, own = key.rpartition("/")
    if slash and (len(prefix) > 253 or not _PREFIX.fullmatch(prefix)):
        return False
    return len(own) <= 63 and _NAME.fullmatch(own) is not None


def is_label_value(value: str) -> bool:
    """Return whether a string is a valid label value.

    A value is empty, or has up to 63 characters and begins and ends with a letter or digit.
    """
    return value == "" or (len(value) <= 63 and _NAME.fullmatch(value) is not None)


_OPERATORS_IN_TEXT = frozenset({"", "=", "==", "!=", "<", ">", "(", ")", ",", "!"})


class _Parser:
    """A recursive descent parser for label selectors."""

    def __init__(self, text: str) -> None:
        self.text = text
        self.tokens = _tokens(text)
        self.at = 0

    def peek(self) -> str:
        return self.tokens[self.at] if self.at < len(self.tokens) else ""

    def take(self) -> str:
        token = self.peek()
        self.at += 1
        return token

    def fail(self, why: str) -> BadRequest:
        return BadRequest(f"unable to parse requirement: {why}")

    def parse(self) -> LabelSelector:
        requirements = []
        while self.peek():
            requirements.append(self.requirement())
            if self.peek() and self.take() != ",":
                raise self.fail(
                    f"found '{self.tokens[self.at - 1]}', expected: ',' or 'end of string'"
                )
            if self.at == len(self.tokens) and self.tokens[-1] == ",":
                raise self.fail("found '', expected: identifier after ','")
        return LabelSelector(tuple(requirements))

    def requirement(self) -> Requirement:
        if self.peek() == "!":
            self.take()
            return Requirement(self.key(), "!")
        key = self.key()
        if self.peek() in ("", ","):
            return Requirement(key, "exists")
        return self.operation(key, self.take())

    def operation(self, key: str, operator: str) -> Requirement:
        if operator in ("in", "notin"):
            return Requirement(key, operator, self.set_values(key))
        if operator in ("=", "==", "!="):
            return Requirement(key, "notin" if operator == "!=" else "in", (self.value(key),))
        if operator in (">", "<"):
            return Requirement(key, "gt" if operator == ">" else "lt", (self.number(key),))
        raise self.fail(f"found '{operator}', expected: in, notin, =, ==, !=, gt, lt")

    def key(self) -> str:
        key = self.take()
        if key in _OPERATORS_IN_TEXT:
            raise self.fail(f"found '{key}', expected: identifier")
        if not is_label_key(key):
            raise self.fail(f'<nil>: Invalid value: "{key}": {_wrong("qualified_name", key)}')
        return key

    def value(self, key: str, at: int = 0) -> str:
        value = "" if self.peek() in ("", ",", ")") else self.take()
        if not is_label_value(value):
            why = _wrong("label_value", value)
            raise self.fail(f'values[{at}][{key}]: Invalid value: "{value}": {why}')
        return value

    def number(self, key: str) -> str:
        value = self.value(key)
        if _integer(value) is None:
            raise self.fail(
                f"for 'Gt', 'Lt' operators, the value must be an integer, not {value!r}"
            )
        return value

    def set_values(self, key: str) -> tuple[str, ...]:
        if (found := self.take()) != "(":
            raise self.fail(f"found '{found}', expected: '('")
        values = [self.value(key)]
        while self.peek() == ",":
            self.take()
            values.append(self.value(key, len(values)))
        if (found := self.take()) != ")":
            raise self.fail(f"found '{found}', expected: ',' or ')'")
        return tuple(dict.fromkeys(values))


def _wrong(rule: str, text: str) -> str:
    """Return the messages of a format rule for a string that violates it."""
    from cluster.machinery.validators import formats  # avoids an import cycle

    return "; ".join(getattr(formats, rule)(text))


def _tokens(text: str) -> list[str]:
    tokens, at, end = [], 0, len(text.rstrip())
    while at < end:
        match = _TOKEN.match(text, at)
        if match is None:
            raise BadRequest(f"unable to parse requirement: {text[at:]!r}")
        tokens.append(match.group(1))
        at = match.end()
    return tokens


def parse_labels(text: str) -> LabelSelector:
    """Parse `a=b,c!=d,e in (f,g),h,!i`. Empty text selects everything. Raises BadRequest."""
    return _Parser(text).parse() if text.strip() else EVERYTHING


_OPERATORS = {"In": "in", "NotIn": "notin", "Exists": "exists", "DoesNotExist": "!"}


def from_object(selector: Mapping[str, Any] | None) -> LabelSelector:
    """Convert a metav1.LabelSelector.

    As in Kubernetes, None selects nothing and `{}` everything.
    """
    if selector is None:
        return NOTHING
    pairs = (selector.get("matchLabels") or {}).items()
    requirements = [Requirement(key, "in", (value,)) for key, value in sorted(pairs)]
    for entry in selector.get("matchExpressions") or ():
        operator = _OPERATORS.get(entry.get("operator", ""))
        if operator is None:
            raise BadRequest(f'"{entry.get("operator")}" is not a valid label selector operator')
        values = tuple(entry.get("values") or ())
        requirements.append(Requirement(entry["key"], operator, values))
    return LabelSelector(tuple(requirements))


def from_labels(labels: Labels | None) -> LabelSelector:
    """Convert a plain map such as a Service's selector. An empty one selects nothing."""
    if not labels:
        return NOTHING
    return LabelSelector(tuple(Requirement(k, "in", (v,)) for k, v in sorted(labels.items())))


@dataclass(frozen=True, slots=True)
class FieldRequirement:
    """One field requirement: `path=value` if `equal` is set, and `path!=value` otherwise."""

    path: str
    equal: bool
    value: str


@dataclass(frozen=True, slots=True)
class FieldSelector:
    """A field selector, which matches if all its requirements are satisfied."""

    requirements: tuple[FieldRequirement, ...] = ()

    @property
    def empty(self) -> bool:
        """Whether the selector has no requirements, and so matches everything."""
        return not self.requirements

    def exact(self, path: str) -> str | None:
        """Return the exact value that the selector requires for a field, or None."""
        return next((r.value for r in self.requirements if r.path == path and r.equal), None)

    def matches(self, obj: Mapping[str, Any]) -> bool:
        """Return whether an object matches. As in Go, a missing field has its zero value."""
        return all((field_text(obj, r.path) == r.value) == r.equal for r in self.requirements)


_SWITCHES = frozenset({"spec.unschedulable", "spec.hostNetwork"})
_NUMBERS = frozenset({"status.successful", "status.replicas"})


@lru_cache(1024)
def _steps(path: str) -> tuple[str, ...]:
    return ("status", "succeeded") if path == "status.successful" else tuple(path.split("."))


def field_text(obj: Mapping[str, Any], path: str) -> str:
    """Return a field's value as the string that a field selector compares with."""
    found: Any = obj
    for step in _steps(path):
        found = found.get(step) if isinstance(found, dict) else None
    if found is None:
        return "false" if path in _SWITCHES else "0" if path in _NUMBERS else ""
    return str(found).lower() if isinstance(found, bool) else str(found)


def field_texts(obj: Mapping[str, Any], paths: tuple[str, ...]) -> dict[str, str]:
    """Return `field_text` for each path. Every stored change needs this, so it avoids calls."""
    absent, groups = _grouped(paths)
    texts = {**absent}
    for steps, names in groups:
        parent: Any = obj
        for step in steps:
            parent = parent.get(step) if isinstance(parent, dict) else None
        for name in names.keys() & parent.keys() if isinstance(parent, dict) else ():
            value = parent[name]
            texts[names[name]] = value if type(value) is str else field_text(obj, names[name])
    return texts


@lru_cache(1024)
def _grouped(
    paths: tuple[str, ...],
) -> tuple[dict[str, str], list[tuple[tuple[str, ...], dict[str, str]]]]:
    """Return the text of each path if its field is absent, and the paths by parent and name."""
    groups: dict[tuple[str, ...], dict[str, str]] = {}
    for path in paths:
        groups.setdefault(_steps(path)[:-1], {})[_steps(path)[-1]] = path
    return {path: field_text({}, path) for path in paths}, [*groups.items()]


def parse_fields(text: str) -> FieldSelector:
    """Parse a field selector such as `a.b=c,d!=e`.

    A backslash escapes a comma, an equals sign or another backslash.
    """
    terms = _split_terms(text) if text.strip() else []
    return FieldSelector(tuple(_field_term(term) for term in terms if term.strip()))


def _split_terms(text: str) -> Sequence[str]:
    return re.findall(r"(?:[^,\\]|\\.?)+", text, re.DOTALL)


def _field_term(term: str) -> FieldRequirement:
    match = re.fullmatch(r"\s*([^=!]+?)(==|!=|=)((?:[^=\\]|\\[\\,=])*)", term)
    if match is None:
        raise BadRequest(f"invalid selector: '{term}'; can't understand '{term}'")
    path, operator, value = match.groups()
    return FieldRequirement(path, operator != "!=", re.sub(r"\\(.)", r"\1", value.strip()))
