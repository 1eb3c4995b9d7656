"""`raykube images`: the output of loading, listing and removing."""

from __future__ import annotations

import json
import re
from pathlib import Path

import pytest
from click.testing import CliRunner

from cluster.cli.errors import CommandError
from cluster.cli.images import load_progress
from cluster.cli.main import cli
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import LifecycleError


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """Create a cluster, and return a directory with files for an image."""
    clusters.create("default")
    root = tmp_path / "root"
    (root / "bin").mkdir(parents=True)
    (root / "bin" / "tool").write_text("x")
    return root


def run(*arguments: str) -> str:
    result = CliRunner().invoke(cli, ["image", *arguments], catch_exceptions=True)
    if isinstance(result.exception, CommandError):
        raise result.exception
    assert result.exit_code == 0, result.output
    return result.stdout


def test_a_directory_is_loaded_listed_and_removed(folder: Path) -> None:
    assert run("load", str(folder), "--as", "mine:1") == "loaded docker.io/library/mine:1\n"
    assert "docker.io/library/mine:1" in run("list")
    (found,) = json.loads(run("list", "-o", "json"))
    assert found["tags"] == ["docker.io/library/mine:1"]
    assert run("remove", found["id"][7:19]) == "removed docker.io/library/mine:1\n"
    assert json.loads(run("list", "-o", "json")) == []


def test_the_same_image_under_another_name_is_reported_by_that_name(folder: Path) -> None:
    run("load", str(folder), "--as", "mine:1")
    assert run("load", str(folder), "--as", "mine:2") == "loaded docker.io/library/mine:2\n"


def test_errors_suggest_the_next_step(folder: Path) -> None:
    with pytest.raises(LifecycleError) as nameless:
        run("load", str(folder))
    assert nameless.value.hint == "give it one with --as NAME"
    with pytest.raises(LifecycleError, match="no image 'other' is here"):
        run("remove", "other")
    with pytest.raises(LifecycleError, match="invalid"):
        run("load", str(folder), "--as", "NOT/A:NAME:AT:ALL")


def test_replacing_a_tag_frees_the_former_image(folder: Path) -> None:
    for text in "ab":
        (folder / "bin" / "tool").write_text(text)
        run("load", str(folder), "--as", "mine:1")
    store = clusters.folder("default") / "images"
    assert [path.read_text() for path in store.rglob("tool")] == ["b"]
    assert len(list(store.glob("blobs/*/*"))) == 3


def test_a_long_load_shows_its_progress(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(load_progress, "FIRST_REPORT_S", 0.001)
    result = CliRunner().invoke(cli, ["images", "load", str(folder), "--as", "mine:1"])
    assert re.search(r"^(reading|unpacking) .* s\)$", result.stderr, re.MULTILINE)


def test_the_build_command_of_other_tools_points_to_building_and_loading() -> None:
    output = CliRunner().invoke(cli, ["build", ".", "-t", "x"]).output
    assert "`raykube images build`" in output
    assert "`raykube images load`" in output


@pytest.mark.parametrize("source", ["/some/dir/typo.tr", "./typo", "../typo", "out/", "a.tar"])
def test_a_missing_path_is_not_taken_for_a_docker_image(folder: Path, source: str) -> None:
    with pytest.raises(CommandError, match="there is no file") as missing:
        run("load", source)
    assert "docker:" not in missing.value.hint


@pytest.mark.parametrize("source", ["app", "team/app:1", "registry.example:5000/app"])
def test_an_image_name_gets_the_command_for_docker(folder: Path, source: str) -> None:
    with pytest.raises(CommandError, match="there is no file") as missing:
        run("load", source)
    assert missing.value.hint.endswith(f"docker:{source}")


def test_without_a_cluster_the_hint_says_how_to_create_one() -> None:
    with pytest.raises(LifecycleError, match="no cluster named default") as missing:
        CliRunner().invoke(cli, ["images", "list"], catch_exceptions=False)
    assert "`raykube up`" in missing.value.hint


def test_removing_a_mistyped_image_suggests_the_loaded_one(folder: Path) -> None:
    run("load", str(folder), "--as", "bean:1")
    with pytest.raises(CommandError, match="no image 'bean' is here") as missing:
        run("remove", "bean")
    assert missing.value.hint == "did you mean bean:1?"
