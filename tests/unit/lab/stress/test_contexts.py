"""Only the named context of a kubeconfig is used."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner

from cluster.cli.main import cli
from cluster.lab.stress import contexts


def write(directory: Path, user: dict[str, Any]) -> Path:
    names = "production", "test"
    config = {
        "current-context": "production",
        "contexts": [{"name": n, "context": {"cluster": n, "user": n}} for n in names],
        "clusters": [{"name": n, "cluster": {"server": f"https://{n}.invalid"}} for n in names],
        "users": [{"name": n, "user": user} for n in names],
    }
    (file := directory / "config").write_text(json.dumps(config))
    return file


def test_a_context_is_extracted_with_the_token_of_its_plugin(tmp_path: Path) -> None:
    plugin = {"command": "echo", "args": ['{"status": {"token": "t"}}'], "env": None}
    config = contexts.extract(write(tmp_path, {"exec": plugin}), "test")
    assert config["users"][0]["user"] == {"token": "t"}
    assert "production" not in str(config)


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("", "give both"),
        ("--context=", "give both"),
        ("--context=tset", "it has: production, test"),
        ("--context=test --nodes=1", "--nodes cannot be combined"),
        ("--context=test", "as of the user test is not supported"),
    ],
)
def test_an_unclear_target_is_refused(tmp_path: Path, options: str, message: str) -> None:
    words = f"--kubeconfig={write(tmp_path, {'as': 'guest'})}", "--pods=1", *options.split()
    assert message in str(CliRunner().invoke(cli, ["stress", *words]).exception)
