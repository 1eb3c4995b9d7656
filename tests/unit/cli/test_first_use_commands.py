"""`raykube examples` and `raykube install-extras`."""

from __future__ import annotations

import sys
import sysconfig
from pathlib import Path

import pytest
from click.testing import CliRunner

from actors.hosts import package, python_environment
from cluster.cli.main import cli


def test_examples_never_overwrites_a_file_or_follows_its_link(tmp_path: Path) -> None:
    (tmp_path / "shop").mkdir()
    (tmp_path / "shop/shop.yaml").write_text("mine")
    (tmp_path / "shop/experiment.yaml").symlink_to(tmp_path / "absent")
    result = CliRunner().invoke(cli, ["examples", str(tmp_path)], catch_exceptions=False)
    assert f"Kept your {tmp_path}/shop/shop.yaml" in result.output
    assert (tmp_path / "shop/shop.yaml").read_text() == "mine"
    assert not (tmp_path / "absent").exists()
    original = package.ROOT / "examples/ray/Dockerfile"
    assert (tmp_path / "ray/Dockerfile").read_bytes() == original.read_bytes()


def test_without_pip_uv_installs_only_the_dependencies_of_an_extra(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capfd: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "uv").write_text('#!/bin/sh\nprintf "%s\\n" "$@"\n')
    (tmp_path / "uv").chmod(0o755)
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.setitem(sys.modules, "pip", None)
    cli(["install-extras", "aws"], standalone_mode=False)
    *options, requirement = capfd.readouterr().out.splitlines()
    assert options == ["pip", "install", "--python", sys.executable]
    assert requirement.startswith("boto3")
    assert "extra" not in requirement


def test_hints_name_the_path_of_a_command_that_is_not_on_path(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    scripts = tmp_path / "my clone"
    scripts.mkdir()
    (scripts / "raykube").touch(0o755)
    monkeypatch.setattr(sysconfig, "get_path", lambda _name: str(scripts))
    monkeypatch.setenv("PATH", str(tmp_path))
    assert python_environment.raykube_command() == f"'{scripts}/raykube'"
    (tmp_path / "raykube").symlink_to(scripts / "raykube")
    assert python_environment.raykube_command() == "raykube"
