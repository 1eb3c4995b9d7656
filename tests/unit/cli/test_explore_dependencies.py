"""A replay creates the application in the namespace that its experiment names."""

from __future__ import annotations

import json
from pathlib import Path
from unittest.mock import MagicMock

import pytest
from click.testing import CliRunner

from cluster.cli.errors import USAGE, CommandError
from cluster.cli.experiments import explore_dependencies, explore_trials
from cluster.cli.main import cli
from cluster.lab.results.claims import PASSED
from cluster.machinery.meta import Object


def pause(namespace: str) -> Object:
    return {"action": "Pause", "target": {"pods": {"namespace": namespace}}, "for": "1s"}


class Replay:
    """Runs the command for the manifests `fix.yaml`, up to the start of its trial."""

    def __init__(self, directory: Path, start: MagicMock) -> None:
        self._directory = directory
        self.start = start

    def namespaces(self, spec: Object, *words: str, declared: str = "") -> set[str]:
        metadata = {"name": "settings", "namespace": declared}
        manifests = self._directory / "fix.yaml"
        manifests.write_text(
            json.dumps({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
        )
        experiment = {
            "apiVersion": "chaos.raykube.dev/v1alpha1",
            "kind": "Experiment",
            "metadata": {"name": "hang"},
            "spec": {"duration": "5s", "faults": [], **spec},
        }
        saved = self._directory / "hang.yaml"
        saved.write_text(json.dumps(experiment))
        command = ["chaos", "explore", str(manifests), "--replay", str(saved), *words]
        result = CliRunner().invoke(cli, command, catch_exceptions=False)
        assert result.exit_code == 0, result.output
        return self.start.call_args.args[1].namespaces


@pytest.fixture
def replay(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Replay:
    start = MagicMock()
    start.return_value.__enter__.return_value.run.return_value = PASSED
    monkeypatch.setattr(explore_trials, "start", start)
    monkeypatch.setattr(explore_dependencies, "load_running", MagicMock())
    return Replay(tmp_path, start)


@pytest.mark.parametrize(
    ("spec", "expected"),
    [
        ({"faults": [pause("explore-k8s")]}, "explore-k8s"),
        ({"checks": [{"name": "a", "http": {"url": "http://front.shop.svc:80/"}}]}, "shop"),
        ({"checks": [{"name": "a", "command": ["test", "-n", "$(front.shop.svc)"]}]}, "shop"),
        ({"faults": [pause("shop"), pause("kube-system")]}, "shop"),
        ({"faults": [pause("explore-fix"), pause("database")]}, "explore-fix"),
        ({"faults": [pause("default")]}, "explore-fix"),
    ],
)
def test_a_replay_uses_the_namespace_of_its_file(
    replay: Replay, spec: Object, expected: str
) -> None:
    assert replay.namespaces(spec) == {expected}


def test_several_namespaces_need_the_option(replay: Replay) -> None:
    spec = {"faults": [pause("shop"), pause("database")]}
    with pytest.raises(CommandError, match="names the namespaces database, shop"):
        replay.namespaces(spec)
    assert replay.namespaces(spec, "--namespace", "shop") == {"shop"}


@pytest.mark.parametrize(
    ("words", "declared", "remedy"),
    [(["--namespace", "other"], "", "leave out --namespace"), ([], "other", "in the manifests")],
)
def test_a_conflicting_namespace_is_refused_before_anything_starts(
    replay: Replay, words: list[str], declared: str, remedy: str
) -> None:
    with pytest.raises(CommandError, match=r"namespace shop, but .* created in other") as refusal:
        replay.namespaces({"faults": [pause("shop")]}, *words, declared=declared)
    assert refusal.value.code == USAGE
    assert remedy in refusal.value.hint
    replay.start.assert_not_called()
