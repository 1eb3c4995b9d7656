"""The command line has one vocabulary, and its former spellings keep working."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from pathlib import Path

import click
import pytest
from click.testing import CliRunner

from cluster.cli import groups
from cluster.cli.main import cli


def visible(group: click.Group, *path: str) -> Iterator[tuple[tuple[str, ...], click.Command]]:
    for name, command in group.commands.items():
        if not command.hidden:
            yield (*path, name), command
            if isinstance(command, click.Group):
                yield from visible(command, *path, name)


def output(*words: str) -> str:
    result = CliRunner().invoke(cli, words, terminal_width=78)
    assert result.exit_code == 0, result.output
    return result.stdout


def test_each_command_is_in_one_section() -> None:
    listed = [name for names in groups.SECTIONS.values() for name in names]
    assert sorted(listed) == sorted(path[0] for path, _ in visible(cli) if len(path) == 1)


def test_summaries_fit_and_the_help_says_host() -> None:
    # `raykube kubectl --help` would replace this process with kubectl.
    paths = [path for path, command in visible(cli) if command.add_help_option]
    helps = [output(*path, "--help") for path in [(), *paths]]
    lines = [line for text in helps for line in text.splitlines()]
    cut_off = [line for line in lines if re.match(r"  \w\S+  .*(\.\.|e\.g)\.$", line)]
    assert cut_off == []
    assert [line for line in lines if "machine" in line.lower()] == []


def test_commands_that_report_can_print_json() -> None:
    for path, command in visible(cli):
        if path[-1].startswith(("list", "status", "compare", "doctor", "version")):
            assert "output" in {option.name for option in command.params}, path
    assert json.loads(output("version", "-o", "json"))["raykube"] in output("version")


@pytest.mark.parametrize(
    ("former", "current"),
    [
        ("clusters", "list"),
        ("image load", "images load"),
        ("replace-machine", "replace-host"),
        ("chaos report", "chaos list-runs"),
        ("store members", "store list-members"),
    ],
)
def test_a_former_command_is_a_hidden_alias(former: str, current: str) -> None:
    assert tuple(former.split()) not in dict(visible(cli))
    old, new = (output(*name.split(), "-h").splitlines()[1:] for name in (former, current))
    assert old == new


@pytest.mark.parametrize("word", ["machine", "host"])
def test_the_grace_period_has_two_spellings(
    word: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("cluster.cli.creation.up.run", lambda up: print(up.host_grace_period))
    assert output("up", f"--{word}-grace-period=7s") == "7.0\n"
    file = tmp_path / "cluster.yaml"
    file.write_text(f"{{apiVersion: raykube.dev/v1alpha1, kind: Cluster, {word}GracePeriod: 8s}}")
    assert output("up", "--config", str(file)) == "8.0\n"
