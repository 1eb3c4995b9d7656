"""Adding, promoting, moving and removing members with etcdctl, compared with a real etcd.

Both run one scenario. A new process joins three members as a learner and is promoted. The leader
and a dead member are removed until one member is left. Then a voter is added that never starts.
"""

from __future__ import annotations

import contextlib
import json
import pathlib
import re
from collections.abc import Callable, Iterator
from typing import Any

import etcd_clusters as clusters
import pytest
from patience import eventually

pytestmark = pytest.mark.needs("etcd", "etcdctl")


@contextlib.contextmanager
def running(kind: Any, folder: pathlib.Path, tls: dict[str, str]) -> Iterator[Any]:
    folder.mkdir()
    cluster = kind(folder, tls)
    try:
        ctl = clusters.Etcdctl(list(cluster.endpoints), tls)
        ctl.wait_ready()
        yield Story(cluster, ctl)
    finally:
        cluster.stop()


class Story:
    """Runs the scenario on one cluster and records etcdctl's output."""

    def __init__(self, cluster: Any, ctl: Any) -> None:
        self.cluster, self.ctl = cluster, ctl
        self.transcript: list[Any] = []
        self.anonymous = False
        """Set once the remaining members depend on which one was the leader."""

    def __call__(self, *arguments: str) -> None:
        """Run a command and record its output."""
        self.note(arguments[:2], self.ctl(*arguments, endpoints=1))

    def until(self, done: Callable[[Any], bool], *arguments: str) -> Any:
        """Repeat a command until `done(outcome)`, and record the last outcome."""

        def once() -> Any:
            outcome = self.ctl(*arguments, endpoints=1)
            return outcome if done(outcome) else None

        outcome = eventually(once, arguments)
        self.note(arguments[:2], outcome)
        return outcome

    def note(self, what: Any, outcome: Any) -> None:
        out, error = (self._alike(text) for text in (outcome.out, outcome.error))
        self.transcript.append((what, outcome.code, out, error))

    def _alike(self, text: str) -> list[list[str]]:
        for name, peer in self.cluster.peers.items():
            text = re.sub(rf"{re.escape(peer)}\b", f"PEER-{name}", text)
        text = re.sub(r'"(cluster_id|member_id|raft_term|ID)":\d+', r'"\1":0', text)
        text = re.sub(r"\b[0-9a-f]{13,16}\b", "ID", text)
        text = re.sub(r"127\.0\.0\.1:\d+", "HOST", re.sub(" +", " ", text))
        if self.anonymous:
            text = re.sub(r"\b(PEER-)?(m\d|new)\b", "NAME", text)
        return sorted(sorted(re.split('[,"]', line)) for line in text.splitlines())

    def members(self) -> list[dict[str, Any]]:
        found: list[dict[str, Any]] = json.loads(
            self.ctl("member", "list", "-w", "json", endpoints=1).out
        )["members"]
        return found

    def id(self, name: str) -> str:
        """Return the ID of the member with this name or address."""
        found = next(m for m in self.members() if m.get("name") == name or name in m["peerURLs"][0])
        return f"{found['ID']:x}"

    def leader(self) -> str:
        [status] = json.loads(self.ctl("endpoint", "status", "-w", "json", endpoints=1).out)
        return next(m["name"] for m in self.members() if m["ID"] == status["Status"]["leader"])

    def leave(self, name: str) -> None:
        """Stop sending commands to this member."""
        [url] = next(m["clientURLs"] for m in self.members() if m.get("name") == name)
        self.ctl.endpoints = [e for e in self.ctl.endpoints if e not in url]


def tell(story: Any) -> None:
    peers = clusters.free_addresses(3)
    story.cluster.peers |= {"new": peers[0]}
    new, taken = f"--peer-urls=http://{peers[0]}", story.cluster.peers["m1"]
    story("put", "before", "1")
    story.until(healthy, "member", "add", "new", new, "--learner")
    story("member", "add", "other", f"--peer-urls=http://{taken}")
    story("member", "list")
    story("member", "add", "other", f"--peer-urls=http://{peers[1]}", "--learner")
    story("member", "promote", story.id(peers[0]))
    story("member", "promote", story.id("m0"))
    for command in ("promote", "remove"):
        story("member", command, "1234")
    story("member", "update", "1234", f"--peer-urls=http://{peers[1]}")
    story("member", "update", story.id("m0"), f"--peer-urls=http://{taken}")
    story("member", "update", story.id("m0"), f"--peer-urls=http://{story.cluster.peers['m0']}")
    story.ctl.endpoints.append(story.cluster.join("new", peers[0]))
    story.until(lambda outcome: "started, new" in outcome.out, "member", "list")
    promote = ("member", "promote", story.id("new"))
    story.until(lambda outcome: "in sync" not in outcome.error and healthy(outcome), *promote)
    story("member", "promote", story.id("new"))
    story("put", "promoted", "1")
    _remove_the_leader(story)
    _remove_the_dead(story, peers[1])
    _remove_down_to_one(story, peers[2])


def healthy(outcome: Any) -> bool:
    """Return whether etcd accepts membership changes, which it rejects for its first seconds."""
    return "unhealthy" not in outcome.error


def _remove_the_leader(story: Any) -> None:
    story.anonymous = True
    leader = story.leader()
    if leader == "new":  # Move leadership so that the scenario is the same in every run.
        assert story.ctl("move-leader", story.id("m0")).code == 0
        leader = "m0"
    story.leave(leader)
    removed = story.id(leader)
    story.until(healthy, "member", "remove", removed)
    story.cluster.wait_ended(leader)
    story.until(lambda outcome: outcome.code == 0, "put", "without leader", "1")
    story("member", "remove", removed)
    story.transcript.append(len(story.members()))


def _remove_the_dead(story: Any, address: str) -> None:
    names = sorted(m["name"] for m in story.members() if m["name"] != story.leader())
    dead, alive = story.id(names[0]), story.id(names[1])
    story.leave(names[0])
    story.cluster.kill(names[0])
    add = ("member", "add", "other", f"--peer-urls=http://{address}", "--learner")
    # The failure has not been detected yet.
    while (outcome := story.ctl(*add, endpoints=1)).code == 0:
        assert story.ctl("member", "remove", story.id(address), endpoints=1).code == 0
    story.note("add", outcome)
    story("member", "remove", alive)
    story("member", "remove", dead)
    story.until(lambda outcome: outcome.code == 0, "get", "--prefix", "")


def _remove_down_to_one(story: Any, address: str) -> None:
    follower = next(m["name"] for m in story.members() if m["name"] != story.leader())
    removed = story.id(follower)
    story.leave(follower)
    story.until(healthy, "member", "remove", removed)
    story.cluster.wait_ended(follower)
    [last] = story.members()
    story("member", "remove", f"{last['ID']:x}")
    story.until(healthy, "member", "add", "unstarted", f"--peer-urls=http://{address}")


def test_members_change_as_in_etcd(tmp_path: pathlib.Path) -> None:
    """Invariant: etcdctl's member commands behave as they do with etcd.

    Implemented in `gateway/cluster.py`.
    """
    tls = clusters.make_certificates(tmp_path)

    def transcript(kind: Any) -> list[Any]:
        with running(kind, tmp_path / kind.__name__, tls) as story:
            tell(story)
            return list(story.transcript)

    etcd, ours = clusters.on_both(transcript, (clusters.EtcdCluster, clusters.OwnCluster))
    assert [pair for pair in zip(ours, etcd, strict=True) if pair[0] != pair[1]] == []
