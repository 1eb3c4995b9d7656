"""`raykube chaos`: experiments that run."""

from __future__ import annotations

import os
from pathlib import Path

import pytest
from click.testing import CliRunner

from cluster.cli.errors import CommandError
from cluster.cli.experiments import chaos_commands
from cluster.cli.main import cli
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import NoCluster


def test_stop_says_when_no_experiment_is_running() -> None:
    clusters.create("default")
    with pytest.raises(CommandError, match="no experiment is running"):
        chaos_commands.stop("default")


def test_a_report_needs_a_writable_file_or_directory(tmp_path: Path, monkeypatch) -> None:
    monkeypatch.setattr(os, "access", lambda path, _mode: path != str(tmp_path))
    words = ["chaos", "compare", "one", "other", "--report", str(tmp_path / "page.html")]
    assert "not a writable directory" in CliRunner().invoke(cli, words).output
    (tmp_path / "page.html").touch()
    assert isinstance(CliRunner().invoke(cli, words).exception, NoCluster)  # no such runs
