"""Describes the interface of the source in the working directory, and compares two descriptions.

The source is imported, not parsed, because exports are lazy and commands are built at runtime.
As a program, this module prints the description, and must work with every release.
"""

from __future__ import annotations

import contextlib
import importlib
import inspect
import io
import json
import sys
import typing
from collections.abc import Iterator
from pathlib import Path
from typing import Any, TypedDict

import click

PACKAGES = ("raykube", "cluster", "actors", "raftstore")
EARLIER_MODULES = (
    "cluster/client/__init__.py",
    "cluster/cloud/interface.py",
    "cluster/controllers/program.py",
    "cluster/scheduler/framework/__init__.py",
)
FAILING_COMMANDS = (
    "typo",
    "up --typo",
    "up --name=UPPER",
    "status",
    "start",
    "stop",
    "down",
    "upgrade",
    "kubeconfig",
    "kill store-0",
    "logs store-0",
    "nodes add",
    "nodes remove typo",
    "image list",
    "store snapshot backup.db",
    "certificates renew",
)
"""These run without a cluster."""


class Parameter(TypedDict):
    """A parameter of a function, or an option or argument of a command."""

    names: list[str]
    """The keywords or flags that set the parameter."""
    position: int | None
    is_required: bool
    form: str
    """For example "flag", or "*" for any number of values."""
    choices: list[str]


Signature = list[Parameter]


class Interface(TypedDict):
    signatures: dict[str, list[Signature]]
    """The overloads of each name and command. A value that cannot be called has none."""
    coroutines: list[str]
    abstract: list[str]
    bases: dict[str, list[str]]
    exit_codes: dict[str, int]


def signatures_of(function: Any) -> list[Signature]:
    return [_signature(each) for each in typing.get_overloads(function) or [function]]


def _signature(function: Any) -> Signature:
    parameters = []
    for index, each in enumerate(inspect.signature(function).parameters.values()):
        form = {each.VAR_POSITIONAL: "*", each.VAR_KEYWORD: "**"}.get(each.kind, "")
        is_keyword = each.kind in (each.POSITIONAL_OR_KEYWORD, each.KEYWORD_ONLY)
        parameter = Parameter(
            names=[each.name] if is_keyword else [],
            position=index if each.kind <= each.VAR_POSITIONAL else None,
            is_required=each.default is each.empty and not form,
            form=form,
            choices=[],
        )
        parameters.append(parameter)
    return parameters


def _is_own(value: Any) -> bool:
    return value.__module__.partition(".")[0] in PACKAGES


def _add_value(interface: Interface, name: str, value: Any) -> None:
    value = getattr(value, "__func__", value)
    interface["signatures"][name] = signatures_of(value) if inspect.isfunction(value) else []
    if inspect.iscoroutinefunction(value):
        interface["coroutines"].append(name)
    if not (inspect.isclass(value) and _is_own(value)):
        return
    interface["abstract"] += [f"{name}.{m}" for m in getattr(value, "__abstractmethods__", ())]
    if issubclass(value, Exception):
        interface["bases"][name] = [base.__name__ for base in value.__mro__[1:]]
    for base in filter(_is_own, reversed(value.__mro__)):
        members = dict.fromkeys(inspect.get_annotations(base)) | dict(vars(base))
        for member, content in members.items():
            is_special_method = member.endswith("__") and inspect.isfunction(content)
            if not member.startswith("_") or (is_special_method and member != "__post_init__"):
                _add_value(interface, f"{name}.{member}", content)


def _add_module(interface: Interface, path: Path) -> None:
    name = ".".join(path.with_suffix("").parts).removesuffix(".__init__")
    module = importlib.import_module(name)
    assert path.samefile(module.__file__ or ""), f"{name} is from another installation"
    defined = (key for key, value in vars(module).items() if inspect.getmodule(value) is module)
    for key in getattr(module, "__all__", [key for key in defined if not key.startswith("_")]):
        _add_value(interface, f"{name}.{key}", getattr(module, key))


def _add_command(interface: Interface, name: str, command: click.Command) -> None:
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    parameters = []
    for each in command.params:
        form = "*" if each.multiple or each.nargs < 0 else ""
        parameter = Parameter(
            names=[] if each in arguments else [*each.opts, *each.secondary_opts],
            position=arguments.index(each) if isinstance(each, click.Argument) else None,
            is_required=each.required,
            form="flag" if getattr(each, "is_flag", False) else form,
            choices=list(map(str, getattr(each.type, "choices", ()))),
        )
        parameters.append(parameter)
    interface["signatures"][name] = [parameters]
    for word, child in getattr(command, "commands", {}).items():
        _add_command(interface, f"{name} {word}", child)


def _add_exit_codes(interface: Interface, main: Any) -> None:
    for line in FAILING_COMMANDS:
        sys.argv = ["raykube", *line.split()]
        output = io.StringIO()
        with contextlib.redirect_stdout(output), contextlib.redirect_stderr(output):
            try:
                code = main()
            except SystemExit as error:
                code = error.code
        if line == "typo" or "No such command" not in output.getvalue():
            interface["exit_codes"][f"raykube {line}"] = code or 0
    # The other codes need a running cluster, so they are read from the errors' classes.
    errors = [Exception]
    for error_type in errors:
        errors += error_type.__subclasses__()
        if error_type.__module__ in ("cluster.cli.errors", "cluster.lifecycle.errors"):
            interface["exit_codes"][error_type.__name__] = getattr(error_type, "code", 1)


def describe() -> Interface:
    interface = Interface(signatures={}, coroutines=[], abstract=[], bases={}, exit_codes={})
    for path in [*sorted(Path("raykube").rglob("*.py")), *map(Path, EARLIER_MODULES)]:
        if path.exists() and (path.stem == "__init__" or not path.stem.startswith("_")):
            _add_module(interface, path)
    command_line = importlib.import_module("cluster.cli.main")
    _add_command(interface, "raykube", command_line.cli)
    _add_exit_codes(interface, command_line.main)
    return interface


def _accepts(new: Parameter, old: Parameter) -> bool:
    """Return whether `new` receives every argument that `old` received."""
    has_choices = bool(old["choices"]) and set(old["choices"]) <= set(new["choices"])
    return (
        set(old["names"]) <= set(new["names"])
        and old["position"] in (None, new["position"])
        and (old["form"] == new["form"] or (old["form"], new["form"]) == ("", "*"))
        and (has_choices or not new["choices"])
    )


def _label(parameter: Parameter) -> str:
    return "/".join(parameter["names"]) or f"argument {parameter['position']}"


def signature_breaks(old: Signature, new: Signature) -> list[str]:
    """Return the reasons for which a call of `old` may fail or change its meaning with `new`."""
    reasons = []
    for before in old:
        if not any(_accepts(after, before) for after in new):
            reasons.append(f"{_label(before)} was removed, moved or restricted")
    required = [before for before in old if before["is_required"]]
    for after in new:
        if after["is_required"] and not any(_accepts(after, before) for before in required):
            reasons.append(f"{_label(after)} is required")
    return reasons


def breaks(old: Interface, new: Interface) -> Iterator[str]:
    """Yield each change that can break a program or script that was written for `old`."""
    for name, overloads in old["signatures"].items():
        if name not in new["signatures"] or (overloads and not new["signatures"][name]):
            yield f"{name} was removed"
            continue
        if (name in old["coroutines"]) != (name in new["coroutines"]):
            yield f"{name} changed between a function and a coroutine"
        for signature in overloads:
            closest = min(
                (signature_breaks(signature, s) for s in new["signatures"][name]), key=len
            )
            yield from (f"{name}: {reason}" for reason in closest)
    for name in sorted(set(new["abstract"]) - set(old["abstract"])):
        if name.rpartition(".")[0] in old["signatures"]:
            yield f"{name} must now be implemented by subclasses"
    for name, bases in old["bases"].items():
        for base in sorted(set(bases) - set(new["bases"].get(name, ()))):
            yield f"{name} is no longer a {base}"
    for name, code in old["exit_codes"].items():
        if new["exit_codes"].get(name, code) != code:
            yield f"{name} exits with {new['exit_codes'][name]} instead of {code}"


if __name__ == "__main__":
    print(json.dumps(describe()))
