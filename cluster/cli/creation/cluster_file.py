"""Reads `raykube up --config`, which is in raykube's own format or is a kind `Cluster` file.

raykube's format has no separate schema. Each option of the command is a field in camel case, and
the option's type validates the value. Values from either format become the options' defaults, so
flags take precedence.
"""

from __future__ import annotations

import contextlib
import os
import sys
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import click

from cluster.cli.creation import kind_file
from cluster.cli.errors import USAGE, CommandError
from cluster.cli.groups import RenamedOption
from cluster.lifecycle import component_settings
from cluster.machinery import config_files
from cluster.machinery.config_files import FieldError
from cluster.machinery.meta import Object
from cluster.rootless.namespaces import INSIDE

API_VERSION, KIND = "raykube.dev/v1alpha1", "Cluster"
_PIPED = "RAYKUBE_PIPED_CONFIG"
"""Passes the content of a pipe on to the same command in an ordinary user's namespaces."""


def _field_names(option: click.Parameter) -> Iterable[str]:
    for flag in option.opts if isinstance(option, RenamedOption) else [max(option.opts, key=len)]:
        first, *others = flag.removeprefix("--").split("-")
        yield first + "".join(word.capitalize() for word in others)


def fields(command: click.Command) -> dict[str, click.Parameter]:
    options = [option for option in command.params if option.expose_value]
    return {name: option for option in options for name in _field_names(option)}


def load(path: str, context: click.Context) -> dict[str, Any]:
    """Return the file's values by option name, and print its warnings. Raises CommandError."""
    shown = "standard input" if path == "-" else path
    try:
        data = _content(path)
        directory = Path(path).parent if os.path.isfile(path) else Path()
        values, warnings = config_files.read(
            data,
            shown,
            lambda document: _values(
                document, config_files.verbatim(data, shown), directory, context
            ),
        )
    except ValueError as error:
        raise CommandError(str(error), hint="see `raykube docs clusters`", code=USAGE) from None
    if INSIDE not in os.environ:  # The command outside has printed them.
        for warning in warnings:
            click.echo(f"warning: {shown}: {warning}", err=True)
    return values


def _content(path: str) -> bytes:
    if path != "-" and os.path.isfile(path):
        return Path(path).read_bytes()
    if INSIDE in os.environ and _PIPED in os.environ:
        return os.environ.pop(_PIPED).encode()
    data = sys.stdin.buffer.read() if path == "-" else Path(path).read_bytes()
    if os.geteuid() != 0:
        os.environ[_PIPED] = config_files.text(data, path)
    return data


def _values(
    document: Object, verbatim: Object, directory: Path, context: click.Context
) -> tuple[dict[str, Any], list[str]]:
    is_kinds = str(document.get("apiVersion")).startswith("kind.")
    versions = [kind_file.API_VERSION] if is_kinds else [API_VERSION]
    config_files.check_kind(document, KIND, versions)
    settings = {key: value for key, value in document.items() if key not in ("apiVersion", "kind")}
    if is_kinds:
        translation = kind_file.translate(_with_verbatim_strings(settings, verbatim))
        return _converted(translation.settings, context), translation.warnings
    for field, option in fields(context.command).items():
        if field in settings and _is_read_verbatim(option, verbatim[field]):
            settings[field] = verbatim[field]
    settings = config_files.restore_strings(
        settings, verbatim, {"settings": component_settings.FIELDS}
    )
    with contextlib.chdir(directory):
        return _converted(settings, context), []


def _is_read_verbatim(option: click.Parameter, written: Any) -> bool:
    """Return whether a field is text or a decimal number, which YAML's types would alter."""
    if option.name == "settings":
        return False
    is_text = isinstance(option.type, click.types.StringParamType | click.Path) or option.multiple
    return (is_text and "BOOL" not in (option.metavar or "")) or str(written).isdecimal()


def _with_verbatim_strings(settings: Object, verbatim: Object) -> Object:
    """Return a kind file's settings with the name and the nodes' labels as they were written."""
    settings = settings | {"name": verbatim.get("name")}
    if isinstance(settings.get("nodes"), list):
        settings["nodes"] = [
            node | {"labels": written.get("labels")} if isinstance(node, dict) else node
            for node, written in zip(settings["nodes"], verbatim["nodes"], strict=True)
        ]
    return settings


def _converted(settings: Mapping[str, Any], context: click.Context) -> dict[str, Any]:
    """Convert each field with its option's type, and make paths absolute."""
    options = fields(context.command)
    config_files.check(dict(settings), dict.fromkeys(options, object), closed=True)
    values = {}
    for field, value in settings.items():
        option = options[field]
        if value is None:
            continue
        if option.name == "settings":
            values[field] = [component_settings.parse(value)]
            continue
        try:
            converted = [_convert(option, text, context) for text in _texts(option, field, value)]
        except click.BadParameter as error:
            raise FieldError(field, f"{field}: {error.message}") from None
        values[str(option.name)] = converted if option.multiple else converted[0]
    return values


def _texts(option: click.Parameter, field: str, value: Any) -> Iterable[str]:
    """Convert a field's value to command-line strings, one for each occurrence of the flag."""
    if option.multiple and isinstance(value, dict):
        return [kind_file.pair(field, key, each) for key, each in value.items()]
    listed = value if option.multiple and isinstance(value, list) else [value]
    return [_text(field, each) for each in listed]


def _text(field: str, value: Any) -> str:
    if value is None or isinstance(value, list | dict):
        found = "nothing" if value is None else "a list" if isinstance(value, list) else "a mapping"
        raise FieldError(field, f"{field}: expected a single value, as for the flag, found {found}")
    return str(value).lower() if isinstance(value, bool) else str(value)


def _convert(option: click.Parameter, text: str, context: click.Context) -> Any:
    if text and option.metavar in ("FILE", "DIRECTORY"):
        text = os.path.abspath(os.path.expanduser(text))
    return option.type.convert(text, option, context)
