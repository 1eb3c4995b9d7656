"""After SIGKILL or Ctrl-C at any step, the same command finishes the operation.

The default suite runs a sample, which RAYKUBE_SEED selects. `-s` shows the steps.
"""

from __future__ import annotations

import itertools
import json
import os
import random
import shutil
from dataclasses import dataclass
from functools import partial
from typing import Any

import interrupted_command
import pytest
from patience import eventually
from stateful_cluster import SMALL, StatefulCluster, temporary

from cluster.compose import new_keys
from cluster.lifecycle import intents, startup
from cluster.lifecycle.intents import Operation

pytestmark = [pytest.mark.cluster, pytest.mark.needs("cluster", "pod-networks", "other-user")]
EXIT_CODES = {"SIGKILL": -9, "SIGINT": 130}


@dataclass
class Trial:
    """Each public method runs its commands with an interruption, and checks the result."""

    cluster: StatefulCluster
    signal: str
    step: int
    was_interrupted: bool = False

    def _interrupt(self, *words: str) -> bool:
        done = self.cluster.python(
            interrupted_command.__file__, self.signal, str(self.step), *words
        )
        has_step = interrupted_command.MARK in done.stdout
        self.was_interrupted |= has_step
        print(self.signal, self.step, *words[:2], done.stdout.strip(), flush=True)
        assert done.returncode == EXIT_CODES[self.signal] * has_step, done.stderr
        if pending := intents.unfinished(str(self.cluster.directory)):
            status = self.cluster.python("-m", "cluster.cli", "status")
            assert f"unfinished {pending[0].operation}: `raykube " in status.stderr
        return has_step

    def _run(self, *words: str) -> None:
        if self._interrupt(*words):
            self.cluster.raykube(*words)

    def _nodes(self) -> dict[str, Any]:
        with self.cluster.api() as api:
            labels = {
                each["metadata"]["name"]: each["metadata"]["labels"] for each in api.list("nodes")
            }
        assert set(labels) == {
            name for name in self.cluster.components() if name.startswith("node-")
        }
        return labels

    def delete_and_create(self) -> None:
        self._run("down")
        assert not self.cluster.directory.exists()
        assert not (self.cluster.home / "kubeconfig").exists()
        eventually(lambda: not self.cluster.processes())
        self.create()

    def create(self) -> None:
        self._run("up", *SMALL, "--node-label=tier=a")
        assert self._nodes()["node-0"]["tier"] == "a"
        self.cluster.fill()

    def restore(self) -> None:
        self.cluster.raykube("store", "snapshot", "backup.db")
        self.cluster.raykube("down")
        self._interrupt("up", *SMALL, "--restore=backup.db")
        if intents.find(str(self.cluster.directory), Operation.CREATE):
            for command in ("start", "up"):
                assert "up --restore" in self.cluster.raykube(command, code=1).stderr
        if self.was_interrupted:
            self.cluster.raykube("up", *SMALL, "--restore=backup.db")

    def stop_and_start(self) -> None:
        self._run("stop")
        assert intents.unfinished(str(self.cluster.directory)) == []
        eventually(lambda: not self.cluster.processes())
        self._run("start")

    def upgrade(self) -> None:
        before = {each["pid"] for each in self.cluster.components().values()}
        self._run("upgrade")
        assert before.isdisjoint(each["pid"] for each in self.cluster.components().values())

    def renew(self) -> None:
        before = startup.components(str(self.cluster.directory))
        self._run("certificates", "renew", "--all")
        after, key = self.cluster.components(), "certificates_expire_s"
        assert all(after[name][key] > entry[key] for name, entry in before.items())

    def nodes(self) -> None:
        self._run("nodes", "add", "--label=tier=b")
        assert [labels.get("tier") for labels in self._nodes().values()][1:] == ["b"]
        self.cluster.assert_whole()
        self._run("nodes", "remove", "node-1")
        assert [*self._nodes()] == ["node-0"]

    def replace_member(self) -> None:
        self.cluster.raykube("kill", "store-1", "--hold=1h")
        shutil.rmtree(self.cluster.directory / "store/store-1")
        self._run("store", "replace-member", "store-1")
        members = json.loads(self.cluster.raykube("store", "members", "-o", "json").stdout)
        assert [member["learner"] for member in members] == [False] * 3


OPERATIONS = (
    "upgrade",
    "nodes",
    "restore",
    "stop_and_start",
    "renew",
    "delete_and_create",
    "replace_member",
)


@pytest.mark.more
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("operation", OPERATIONS)
@pytest.mark.parametrize("signal", EXIT_CODES)
def test_every_step(operation: str, signal: str) -> None:
    with temporary() as cluster:
        cluster.raykube("up", *SMALL, f"--members={3 if operation == 'replace_member' else 1}")
        cluster.fill()
        for step in itertools.count():
            getattr(trial := Trial(cluster, signal, step), operation)()
            cluster.assert_whole(volume=operation != "restore")
            if not trial.was_interrupted:
                break
        assert step >= 4


def test_a_sample_of_steps() -> None:
    """Invariant: After an interruption at any step, the same command finishes the operation.

    Implemented in `intents`.
    """
    choice = random.Random(int(os.environ.get("RAYKUBE_SEED", "1")))
    with temporary() as cluster:
        for operation in (
            "create",
            choice.choice(("upgrade", "renew", "nodes", "stop_and_start")),
            "restore",
        ):
            signal = "SIGKILL" if operation == "restore" else choice.choice([*EXIT_CODES])
            getattr(trial := Trial(cluster, signal, choice.randrange(2, 6)), operation)()
            assert trial.was_interrupted
            cluster.assert_whole(volume=operation != "restore")
        keys = cluster.home / "backup.db.encryption.yaml"
        for spoil in (partial(keys.write_bytes, new_keys("other").encryption), keys.unlink):
            spoil()
            refused = cluster.raykube("up", "--name=other", "--restore=backup.db", code=1)
            assert "failed to decrypt 1 of the objects" in refused.stderr
            assert not cluster.directory.with_name("other").exists()
