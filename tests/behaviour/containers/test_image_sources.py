"""`raykube images load` from a local Docker and containerd."""

from __future__ import annotations

import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner
from containerd import ANY, IMAGE, Containerd
from dockerd import Dockerd

from cluster.cli.errors import CommandError
from cluster.cli.main import cli
from cluster.lifecycle.directory import clusters

FIXTURES = {"docker": "dockerd", "containerd": "containerd"}
OTHER = "raykube.test/busybocks:1"


@pytest.fixture(autouse=True)
def home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.setenv("RAYKUBE_HOME", str(tmp_path / "home"))
    cluster = clusters.create("default")
    yield
    clusters.release(cluster.network)


def run(*arguments: str) -> str:
    result = CliRunner().invoke(cli, ["image", *arguments])
    if result.exception is not None:
        raise result.exception
    return result.output


def tags() -> set[str]:
    return {tag for image in json.loads(run("list", "-o", "json")) for tag in image["tags"]}


@pytest.mark.parametrize(
    "kind",
    [
        pytest.param("docker", marks=pytest.mark.needs("docker")),
        pytest.param("containerd", marks=pytest.mark.needs("cri")),
    ],
)
def test_images_are_loaded_by_name(
    kind: str, request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> None:
    manager: Dockerd | Containerd = request.getfixturevalue(FIXTURES[kind])
    monkeypatch.setenv("DOCKER_HOST", manager.endpoint)
    monkeypatch.setenv("CONTAINERD_ADDRESS", manager.endpoint.removeprefix("unix://"))
    said = run("load", f"{kind}:{IMAGE}", f"{kind}:any")
    assert said.count("loaded ") == 2
    assert tags() == {IMAGE, ANY}
    with pytest.raises(CommandError, match=f"has no image {OTHER}") as missing:
        run("load", f"{kind}:{OTHER}")
    assert IMAGE in missing.value.hint


@pytest.mark.parametrize("kind", ["docker", "containerd"])
def test_a_missing_daemon_is_reported(
    kind: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/none.sock")
    monkeypatch.setenv("CONTAINERD_ADDRESS", f"{tmp_path}/none.sock")
    with pytest.raises(CommandError) as missing:
        run("load", f"{kind}:app:1")
    assert str(tmp_path) in str(missing.value) or "not on PATH" in str(missing.value)
    assert missing.value.hint


def test_an_image_name_without_a_source_is_not_treated_as_a_file() -> None:
    with pytest.raises(CommandError, match="there is no file app:1") as wrong:
        run("load", "app:1")
    assert "docker:app:1" in wrong.value.hint
