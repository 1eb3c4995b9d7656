"""Validates users' input files against a CRD, as the API server would."""

from __future__ import annotations

import copy
import difflib
import re
from collections.abc import Iterator

from cluster.machinery.codec import yaml_codec
from cluster.machinery.config_files import FieldError, check_kind
from cluster.machinery.customresources.kind import CustomKind
from cluster.machinery.meta import Object
from cluster.machinery.structural import parse, values
from cluster.machinery.structural.expressions import Rules
from cluster.machinery.structural.schema import ROOT_FIELDS, Structural
from cluster.machinery.validators.field import ErrorList

_FIELD = re.compile(r'(?:unknown field ")?([^":]*)')
"""Matches the field at the start of a problem's description."""
_NUMBER = re.compile(r"-?\d+(\.\d+)?")


class Documents:
    """Validates input documents against a CRD that has a single version."""

    def __init__(self, definition: bytes | Object) -> None:
        spec = (yaml_codec.decode(definition) if isinstance(definition, bytes) else definition)[
            "spec"
        ]
        [version] = spec["versions"]
        self._head = f"{spec['group']}/{version['name']}", spec["names"]["kind"]
        structural = parse(version["schema"]["openAPIV3Schema"])
        self._kind, self._rules = CustomKind(structural), Rules(structural)

    def read(self, given: Object) -> Object:
        """Validate a document and return a copy with defaults.

        Raises ValueError with all problems.
        """
        found = copy.deepcopy(given)
        version, kind = self._head
        check_kind(found, kind, [version])
        problems = self._kind.check_types(found) or self._kind.unknown_fields(found)
        if not problems:
            self._kind.default(found)
            problems = self._invalid(found)
        if problems:
            fields = [_FIELD.findall(problem)[0] for problem in problems]
            clearer = dict(_missing_units(given, self._kind.structural, ""))
            clearer |= _misspelled_fields(given, self._kind.structural, "")
            raise FieldError(fields[0], "; ".join(map(clearer.get, fields, problems)))
        return found

    def _invalid(self, found: Object) -> list[str]:
        errors = ErrorList()
        values.validate(found, self._kind.structural, errors)
        if not errors:
            self._rules.validate(found, None, errors)
        return [f"{cause.field}: {cause.message}" for cause in errors]


def _missing_units(value: object, schema: Structural, path: str) -> Iterator[tuple[str, str]]:
    """Yield the path and a description of each duration that is only a number.

    The API server's message for this common mistake does not mention units.
    """
    if isinstance(value, dict):
        for name, child in schema.properties.items():
            yield from _missing_units(value.get(name), child, f"{path}.{name}" if path else name)
    elif isinstance(value, list) and schema.items:
        for index, item in enumerate(value):
            yield from _missing_units(item, schema.items, f"{path}[{index}]")
    elif schema.raw.get("format") == "duration" and _NUMBER.fullmatch(str(value)):
        yield path, f"{path}: a duration needs a unit: write {value}s for seconds"


def _misspelled_fields(value: object, schema: Structural, path: str) -> Iterator[tuple[str, str]]:
    """Yield the path and a description of each unknown field that resembles a known one."""
    if isinstance(value, dict):
        for name, item in value.items():
            place = f"{path}.{name}" if path else str(name)
            if child := schema.properties.get(name) or schema.additional:
                yield from _misspelled_fields(item, child, place)
            elif schema.preserve or schema.open or (schema.is_resource and name in ROOT_FIELDS):
                continue
            elif near := difflib.get_close_matches(str(name), schema.properties, 1):
                yield place, f'unknown field "{place}": did you mean {near[0]}?'
    elif isinstance(value, list) and schema.items:
        for index, item in enumerate(value):
            yield from _misspelled_fields(item, schema.items, f"{path}[{index}]")
