"""A node starts each command at most once, and bounds what its clients leave behind."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable

import msgpack
import pytest

from actors.seams.clock import SystemClock
from cluster.engine.interface.containers import Container
from cluster.engine.interface.interactive import Outcome
from cluster.kubelet.commands import table
from cluster.kubelet.commands.table import CommandTable, Target, TooManyCommands
from cluster.machinery import node_commands
from cluster.machinery.node_commands import Reason, Request, Spec, Until

TARGET = Target("default", "pod", "uid", "main", "alice")
SPEC = Spec(("yes",))


class Clock(SystemClock):
    skipped_s = 0.0

    def now(self) -> float:
        return super().now() + self.skipped_s


class Endless:
    """A command that writes until it is killed."""

    stdin = stderr = None

    def __init__(self) -> None:
        self.stdout = self
        self.killed = asyncio.Event()
        self.kill = self.killed.set

    async def read(self) -> bytes:
        return b"" if self.killed.is_set() else bytes(100_000)

    async def outcome(self) -> Outcome:
        await self.killed.wait()
        return Outcome(has_killed_all=True)

    async def close(self) -> None:
        pass


class Node:
    """Acts as both the runtime and the pod."""

    def __init__(self) -> None:
        self.started: list[Endless] = []
        self.clock = Clock()
        self.table = CommandTable(self.clock, self, lambda _: self)

    async def supervise(self, *_: object) -> Endless:
        self.started.append(Endless())
        return self.started[-1]

    def containers(self, name: str) -> list[Container]:
        return [Container("uid", name, 0, "id", "", running=True)]

    def termination(self, _container: Container) -> str:
        return ""


def run(scenario: Callable[[Node], Awaitable[None]]) -> None:
    async def main() -> None:
        node = Node()
        try:
            await scenario(node)
        finally:
            await node.table.stop()

    asyncio.run(main())


def test_a_start_that_an_earlier_kubelet_may_have_received_is_not_repeated() -> None:
    async def scenario(node: Node) -> None:
        node.clock.skipped_s = 1000
        reply = await node.table.serve(TARGET, Request("a", spec=SPEC, uncertain_for_s=2000))
        assert (reply.exit.reason, node.started) == (Reason.LOST, [])
        reply = await node.table.serve(TARGET, Request("b", spec=SPEC, uncertain_for_s=10))
        assert reply.has_started

    run(scenario)


def test_a_start_does_not_overtake_its_cancellation() -> None:
    async def scenario(node: Node) -> None:
        await node.table.serve(TARGET, Request("a", kills=True))
        await node.table.serve(TARGET, Request("a", spec=SPEC))
        assert not node.started

    run(scenario)


def test_another_user_cannot_read_or_kill_a_command() -> None:
    async def scenario(node: Node) -> None:
        await node.table.serve(TARGET, Request("a", Until.OUTPUT, SPEC))
        request = Request("a", Until.OUTPUT, kills=True)
        assert not (await node.table.serve(TARGET._replace(user="bob"), request)).outputs
        assert not node.started[0].killed.is_set()

    run(scenario)


def test_an_abandoned_command_has_bounded_output_and_is_killed(monkeypatch) -> None:
    monkeypatch.setattr(table, "_SWEEP_S", 0.01)

    async def scenario(node: Node) -> None:
        reply = await node.table.serve(TARGET, Request("a", Until.EXIT, SPEC))
        assert sum(len(data) for _, data in reply.outputs) < 2 << 20
        node.clock.skipped_s = node_commands.LEASE_S
        await node.started[0].killed.wait()
        assert "silent" in (await node.table.serve(TARGET, Request("a"))).exit.message

    run(scenario)


def test_a_forgotten_command_does_not_run_again(monkeypatch) -> None:
    monkeypatch.setattr(table, "FINISHED_BYTES_MAX", 0)

    async def scenario(node: Node) -> None:
        node.clock.skipped_s = 1000
        await node.table.serve(TARGET, Request("a", spec=SPEC))
        await node.table.serve(TARGET, Request("a", Until.EXIT, kills=True))
        await node.table.serve(TARGET, Request("a", spec=SPEC, uncertain_for_s=100))
        assert len(node.started) == 1

    run(scenario)


def test_one_pod_cannot_take_all_commands_of_a_node(monkeypatch) -> None:
    monkeypatch.setattr(table, "COMMANDS_PER_POD_MAX", 1)

    async def scenario(node: Node) -> None:
        await node.table.serve(TARGET, Request("a", spec=SPEC))
        with pytest.raises(TooManyCommands):
            await node.table.serve(TARGET, Request("b", spec=SPEC))
        reply = await node.table.serve(TARGET._replace(uid="other"), Request("b", spec=SPEC))
        assert reply.has_started

    run(scenario)


@pytest.mark.parametrize(
    "fields",
    [
        {"command_id": "a b"},
        {"stdin": "text"},
        {"until": "Never"},
        {"spec": []},
        {"spec": {"arguments": [1]}},
        {"spec": {"arguments": ["a"], "env": {"A=B": ""}}},
        {"spec": {"transfer": {"kind": "typo"}}},
    ],
)
def test_a_malformed_request_is_rejected(fields: dict) -> None:
    with pytest.raises(ValueError, match=r"must|expected|unknown"):
        node_commands.decode_request(msgpack.packb({"command_id": "a"} | fields))
