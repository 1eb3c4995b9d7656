"""Replacing a member step by step, interrupted after each; real members in this process."""

from __future__ import annotations

import asyncio
import contextlib
import pathlib
import shutil
from collections import defaultdict
from collections.abc import AsyncIterator
from dataclasses import replace
from typing import Any
from unittest import mock

import pytest
from local_store import keys, run, until_named

from actors.control import messages
from actors.errors import ActorError
from actors.placement import Machine
from actors.supervision import Phase
from cluster import compose
from cluster.cli.progress import Progress
from cluster.compose import store_access
from cluster.compose.store_access import MemberAddresses
from cluster.lifecycle import intents, startup
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.store import store_client, store_replace
from cluster.lifecycle.store.store_replace import Replacement
from raftstore import survivors
from raftstore.client import StoreClient
from raftstore.errors import (
    LearnerNotReady,
    MemberNotLearner,
    NotEnoughStarted,
    Unavailable,
    UnhealthyCluster,
)
from raftstore.failures import Reason
from raftstore.identity import format_id
from raftstore.raft.consensus import Position
from raftstore.survivors import Copy
from raftstore.types import ALL_FROM, AddedMember, Member, Members, MemberStatus


class Interrupted(Exception):
    """Simulates Ctrl-C."""


class Operator:
    """Repairs a store member, and also acts as its supervisor."""

    def __init__(self, store: Any, client: StoreClient, name: str) -> None:
        self.store, self.client, self.name = store, client, name
        self.interrupts: list[str] = []
        self.calls: list[str] = []

    def replacement(self) -> Replacement:
        config = self.store.configs[self.name]
        place = MemberAddresses(config["peer_address"], config["client_address"])
        quiet = Progress(quiet=True)
        return Replacement(self, self.name, place, self.configure, quiet, 10.0, silent_s=0.3)  # type: ignore[arg-type]

    def __getattr__(self, method: str) -> Any:
        """Forward a call to the client, interrupting right after the chosen call."""
        call = getattr(self.client, method)
        if not method.startswith("member_") or method == "member_list":
            return call

        async def noting(*arguments: Any, **options: Any) -> Any:
            result = await call(*arguments, **options)
            self._note(method)
            return result

        return noting

    def configure(self, settings: dict[str, Any]) -> None:
        config = self.store.configs[self.name]
        if config != config | settings:
            config |= settings
            self.starting = asyncio.ensure_future(self.store.start(self.name))
            self._note("configure")

    def _note(self, step: str) -> None:
        self.calls.append(step)
        if step in self.interrupts:
            self.interrupts.remove(step)
            raise Interrupted


def test_a_lost_member_is_replaced_even_if_interrupted_after_any_step(
    tmp_path: pathlib.Path,
) -> None:
    async def scenario(store: Any, client: StoreClient) -> None:
        await until_named(client, *store.names)
        await client.put(b"kept", b"1")
        lost = next(name for name in store.names if name != store.leader())
        await store.stop(lost)
        shutil.rmtree(tmp_path / lost)
        await asyncio.sleep(0.4)  # an election timeout: until then it counts as alive
        operator = Operator(store, client, lost)
        operator.interrupts = steps = ["member_remove", "member_add", "configure", "member_promote"]
        for _ in range(len(steps)):
            with pytest.raises(Interrupted):
                await operator.replacement().run()
        assert await operator.replacement().run() is False
        assert operator.calls == ["member_remove", "member_add", "configure", "member_promote"]
        members = (await client.member_list()).members
        assert sorted((m.name, m.learner) for m in members) == [(n, False) for n in store.names]
        await store.ready(lost)
        assert keys(store.members[lost]) == keys(store.members[store.leader()])
        assert (await client.range(b"\0", ALL_FROM)).count == 1

    run(tmp_path, 3, scenario)


def test_an_unstarted_learner_at_another_address_is_removed_only_if_we_added_it(
    tmp_path: pathlib.Path,
) -> None:
    async def scenario(store: Any, client: StoreClient) -> None:
        await until_named(client, *store.names)
        lost = next(name for name in store.names if name != store.leader())
        await store.stop(lost)
        operator = Operator(store, client, lost)
        former = MemberAddresses("127.0.0.1:1", "127.0.0.1:2")
        operator.interrupts = ["member_add"]
        with pytest.raises(Interrupted):
            await replace(operator.replacement(), place=former).run()

        with pytest.raises(LifecycleError, match="another member is a learner"):
            await operator.replacement().run()
        assert await replace(operator.replacement(), former_peers=[former.peer]).run()
        members = (await client.member_list()).members
        assert sorted((m.name, m.learner) for m in members) == [(n, False) for n in store.names]

    run(tmp_path, 3, scenario)


def test_a_member_that_was_last_seen_at_the_same_address_is_kept(tmp_path: pathlib.Path) -> None:
    async def scenario(store: Any, client: StoreClient) -> None:
        await until_named(client, *store.names)
        lost, other = (name for name in store.names if name != store.leader())
        await store.stop(lost)
        operator = Operator(store, client, lost)
        place = operator.replacement().place._replace(peer=store.configs[other]["peer_address"])
        operator.interrupts = ["member_remove"]
        with pytest.raises(Interrupted):
            await replace(operator.replacement(), place=place).run()
        members = (await client.member_list()).members
        assert {m.name for m in members} == {*store.names} - {lost}

    run(tmp_path, 3, scenario)


def test_a_healthy_member_is_left_alone(tmp_path: pathlib.Path) -> None:
    async def scenario(store: Any, client: StoreClient) -> None:
        await until_named(client, *store.names)
        operator = Operator(store, client, store.names[0])
        assert await operator.replacement().run() is False
        assert operator.calls == []

    run(tmp_path, 3, scenario)


def test_a_replacement_that_would_lose_quorum_is_rejected(tmp_path: pathlib.Path) -> None:
    async def scenario(store: Any, client: StoreClient) -> None:
        await until_named(client, *store.names)
        [lost] = [name for name in store.names if name != store.leader()]
        await store.stop(lost)
        impatient = StoreClient(store.endpoints, timeout_s=1.0)  # The test waits out this timeout.
        await impatient.start(store.seams)
        try:
            with pytest.raises(LifecycleError) as refused:
                await Operator(store, impatient, lost).replacement().run()
        finally:
            await impatient.stop()
        assert "majority" in str(refused.value)
        assert refused.value.hint

    run(tmp_path, 2, scenario)


class ScriptedStore:
    """The client of a store whose members, states and refusals a test sets."""

    def __init__(self, cluster: compose.ClusterSpec) -> None:
        self.cluster = cluster
        self.places = store_access.all_places(cluster.folder)
        self.members = [
            Member(number, name, [place.peer], [place.client], learner=False)
            for number, (name, place) in enumerate(self.places.items(), 1)
        ]
        self.reported_id = 1
        """The ID with which `store-0` responds, or 0 if it is down."""
        self.copy = Copy()
        """The data directory of `store-0`."""
        self.states: dict[str, Any] = {"store-0": {"reason": Reason.DATA_DAMAGED}}
        self.errors: dict[str, list[Exception]] = defaultdict(list)
        """The errors of the next calls of each kind."""
        self.changes: list[str] = []
        self.requests: list[object] = []
        self.starts = True

    def _attempt(self, kind: str) -> None:
        if self.errors[kind]:
            raise self.errors[kind].pop(0)

    async def member_list(self) -> Members:
        self._attempt("list")
        return Members(0xC, self.members)

    async def member_remove(self, member_id: int) -> None:
        self._attempt("remove")
        self.changes.append(f"remove {member_id}")
        self.members = [each for each in self.members if each.id != member_id]

    async def member_add(self, peers: list[str], *, learner: bool) -> AddedMember:
        self._attempt("add")
        self.changes.append("add a learner" if learner else "add a voter")
        self.members.append(Member(9, "", peers, [], learner))
        return AddedMember(self.members[-1], Members(0xC, self.members))

    async def member_promote(self, member_id: int) -> None:
        self._attempt("promote")
        self.changes.append(f"promote {member_id}")

    async def status(self) -> list[MemberStatus]:
        # The last response is from a member of another store, whose log proves nothing.
        return [_status(2, raft_index=10), _status(77, raft_index=1000)]

    @contextlib.asynccontextmanager
    async def member(self, _address: str) -> AsyncIterator[Any]:
        failure = None if self.reported_id else Unavailable("down")
        yield mock.AsyncMock(
            status=mock.AsyncMock(return_value=_status(self.reported_id), side_effect=failure)
        )

    def call_supervisor(self, _folder: str, request: object) -> None:
        self._attempt("supervisor")
        self.requests.append(request)
        self.reported_id = 9 if self.starts else 0

    def replace(self, wait_s: float = 3600, **options: bool) -> bool:
        return store_replace.replace_member(
            "one", "store-0", wait_s, Progress(quiet=True), **options
        )


def _status(member_id: int, raft_index: int = 0) -> MemberStatus:
    return MemberStatus("", "", "", 1, 1, raft_index, raft_index, 0, True, member_id)


REBUILT = ["remove 1", "add a learner", "promote 9"]
IDENTITY = {"identity": {"cluster": "c", "member": "9"}}


@pytest.fixture
def scripted(monkeypatch: pytest.MonkeyPatch) -> ScriptedStore:
    cluster = clusters.create("one")
    plan = compose.plan(cluster, [Machine("127.0.0.1", "", "1", {})])
    startup.save(cluster, plan, cluster.ray_address)
    store = ScriptedStore(cluster)
    monkeypatch.setattr(store_replace, "POLL_S", 0)
    monkeypatch.setattr(store_client, "run", lambda _, work, _group: asyncio.run(work(store)))
    monkeypatch.setattr(store_replace.control, "call", store.call_supervisor)
    monkeypatch.setattr(startup, "components", lambda _folder: store.states)
    monkeypatch.setattr(survivors, "inspect_directory", lambda *_: store.copy)
    return store


def test_a_member_that_reports_damage_restarts_with_a_new_identity(scripted: ScriptedStore) -> None:
    scripted.reported_id = 0
    assert scripted.replace()
    assert scripted.changes == REBUILT
    assert scripted.requests == [messages.Configure("store-0", IDENTITY)]
    assert intents.unfinished(scripted.cluster.folder) == []


def test_a_moved_member_restarts_on_its_new_host(scripted: ScriptedStore) -> None:
    scripted.reported_id = 0
    spec = mock.Mock()
    assert store_replace.rebuild(
        scripted.cluster, "store-0", 3600, Progress(quiet=True), moved=spec
    )
    assert scripted.requests == [messages.Replace(spec, IDENTITY)]


def test_a_replacement_shows_how_far_the_learner_has_come(scripted: ScriptedStore) -> None:
    scripted.reported_id = 0
    progress = mock.MagicMock()
    store_replace.rebuild(scripted.cluster, "store-0", 3600, progress)
    progress.detail.assert_called_with("at entry 0")


def test_a_member_of_this_store_is_not_replaced_as_a_foreign_one(scripted: ScriptedStore) -> None:
    scripted.reported_id = 2
    assert not scripted.replace(if_foreign=True)
    scripted.reported_id = 77
    assert scripted.replace(if_foreign=True)


@pytest.mark.parametrize("option", ["is_automatic", "if_foreign"])
def test_only_a_user_replaces_a_member_with_entries_that_the_store_lacks(
    scripted: ScriptedStore, option: str
) -> None:
    scripted.reported_id = 77
    scripted.copy = Copy(format_id(0xC), position=Position(index=11, term=1))
    with pytest.raises(LifecycleError, match="entry 11, and the store's only 10"):
        scripted.replace(**{option: True})
    assert scripted.changes == []
    assert scripted.replace()


def test_an_unknown_member_is_not_replaced(scripted: ScriptedStore) -> None:
    with pytest.raises(LifecycleError, match="no member named store-7"):
        store_replace.replace_member("one", "store-7", 1, Progress(quiet=True))
    assert scripted.changes == []


def test_no_replacement_begins_without_a_majority(scripted: ScriptedStore) -> None:
    scripted.errors["list"] = [Unavailable("no leader")]
    with pytest.raises(LifecycleError, match="without a majority"):
        scripted.replace()
    assert intents.unfinished(scripted.cluster.folder) == []


def test_the_temporary_refusals_of_a_new_leader_are_outlasted(scripted: ScriptedStore) -> None:
    scripted.reported_id = 0
    scripted.errors["remove"] = [UnhealthyCluster(""), NotEnoughStarted("")]
    scripted.errors["add"] = [UnhealthyCluster("")]
    scripted.errors["promote"] = [LearnerNotReady(""), UnhealthyCluster(""), NotEnoughStarted("")]
    assert scripted.replace()
    assert scripted.changes == REBUILT


@pytest.mark.parametrize(("step", "text"), [("remove", "its majority"), ("add", "can be added")])
def test_a_lasting_refusal_stops_a_replacement(
    scripted: ScriptedStore, step: str, text: str
) -> None:
    scripted.reported_id = 0
    scripted.errors[step] = [UnhealthyCluster("")]
    place = scripted.places["store-0"]
    replacement = Replacement(
        scripted, "store-0", place, print, Progress(quiet=True), 0, silent_s=-1
    )
    with pytest.raises(LifecycleError, match=text):
        asyncio.run(replacement.run())


def test_a_member_that_is_only_starting_is_not_replaced(scripted: ScriptedStore) -> None:
    def is_broken() -> bool:
        scripted.reported_id = 1
        return False

    scripted.reported_id = 0
    place = scripted.places["store-0"]
    replacement = Replacement(
        scripted,
        "store-0",
        place,
        print,
        Progress(quiet=True),
        0,
        silent_s=3600,
        is_broken=is_broken,
    )
    assert not asyncio.run(replacement.run())


def test_a_promotion_whose_response_was_lost_counts(scripted: ScriptedStore) -> None:
    scripted.reported_id = 0
    scripted.errors["promote"] = [MemberNotLearner("")]
    assert scripted.replace()
    assert scripted.changes == REBUILT[:2]


@pytest.mark.parametrize(
    ("cause", "text"),
    [("slow", r"not in sync after 0 s \(no response\)"), ("away", "has left"), ("alone", "silent")],
)
def test_an_unfinished_replacement_records_its_learner_and_resumes(
    scripted: ScriptedStore, cause: str, text: str
) -> None:
    scripted.reported_id = 0
    scripted.starts = False
    if cause == "away":
        scripted.states["store-0"]["phase"] = Phase.AWAY
    if cause == "alone":
        scripted.errors["supervisor"] = [ActorError("the supervisor is silent")]
    with pytest.raises(LifecycleError, match=text):
        scripted.replace(wait_s=0 if cause == "slow" else 3600)
    [intent] = intents.unfinished(scripted.cluster.folder)
    assert intent.details == {"learner_peers": [scripted.places["store-0"].peer]}
    scripted.starts = True
    assert scripted.replace()
    assert scripted.changes == REBUILT


def test_a_refused_removal_is_repeated_after_the_others(scripted: ScriptedStore) -> None:
    scripted.errors["remove"] = [UnhealthyCluster("")]
    for _ in range(2):
        store_replace.remove_members(scripted.cluster, ["store-0", "store-1"])
        assert scripted.changes == ["remove 2", "remove 1"]
