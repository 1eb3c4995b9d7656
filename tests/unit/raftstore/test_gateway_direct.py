"""Calls that a gateway passes straight to the leader in its process."""

from __future__ import annotations

import pathlib
from collections.abc import Awaitable, Callable
from typing import Any

import pytest
from local_store import LocalStore, run
from memory_client import GREETING, MemoryClient, data, headers
from patience import comes_true

from campaigns.store.processes import free_addresses
from raftstore import wire
from raftstore.client import StoreClient
from raftstore.errors import NotLeader, SessionExpired, StoreError, UnknownOutcome
from raftstore.gateway import direct
from raftstore.gateway import protocol_pb2 as pb
from raftstore.gateway.server import Gateway
from raftstore.grpc_server import frames
from raftstore.grpc_server.call import framed
from raftstore.grpc_server.headers import HeaderReader
from raftstore.grpc_server.status import StatusCode
from raftstore.wire import Kind

PUT, GET = pb.PutRequest(key=b"k", value=b"v"), pb.RangeRequest(key=b"k")


class Harness:
    def __init__(self, store: LocalStore, client: StoreClient, gateway: Any) -> None:
        self.store, self.client, self.gateway = store, client, gateway
        self.leader: Any = store.members[store.leader()]

    def start(self, method: str, request: Any, prefix: bytes = b"", **more: str) -> MemoryClient:
        link = MemoryClient(self.gateway._server.protocol())
        head = headers(1, f"/etcdserverpb.KV/{method}", **more)
        body = data(1, framed(request.SerializeToString()), frames.END_STREAM)
        link.protocol.data_received(GREETING + prefix + head + body)
        return link

    async def call(self, method: str, request: Any) -> tuple[int, bytes]:
        return await _outcome(self.start(method, request))

    def intercept_write(self, is_applied: bool, error: StoreError | None) -> None:
        """Replace the response to the next write with an error, or lose the response."""

        def write(request: Any, answer: Any) -> None:
            del self.leader.write
            request = request if is_applied else request._replace(client=1)
            self.leader.write(request, lambda _: error and answer(wire.failure(error)))

        self.leader.write = write


async def _outcome(link: MemoryClient) -> tuple[int, bytes]:
    await comes_true(lambda: b"grpc-status" in link.received)
    trailers = HeaderReader().read(link.frames(frames.HEADERS)[-1][1])
    message = b"".join(part for _, part in link.frames(frames.DATA))[5:]
    return int(trailers[b"grpc-status"]), message or trailers[b"grpc-message"]


def _run(path: pathlib.Path, scenario: Callable[[Harness], Awaitable[None]], size: int = 1) -> None:
    async def with_gateway(store: LocalStore, client: StoreClient) -> None:
        await client.put(b"large", bytes(2 * direct.MAX_VALUE_BYTES))
        gateway: Any = Gateway()
        harness = Harness(store, client, gateway)
        config = {"endpoints": store.endpoints, "member": harness.leader.address}
        await gateway.start(store.seams, {"address": free_addresses(1)[0], **config})
        try:
            await harness.call("Put", PUT)  # The first write opens the session.
            await comes_true(lambda: gateway._core.has_leader)
            await scenario(harness)
            await comes_true(lambda: not gateway._store._session._open)
            assert not gateway._server._taskless
        finally:
            await gateway.stop()

    run(path, size, with_gateway)


def test_responses_equal_those_through_the_members_socket(tmp_path: pathlib.Path) -> None:
    put, get = pb.RequestOp(request_put=PUT), pb.RequestOp(request_range=GET)
    calls: list[Any] = [
        ("Range", pb.RangeRequest(key=key)) for key in (b"k", b"", b"absent", b"large")
    ]
    for field in pb.RangeRequest.DESCRIPTOR.fields[2:]:
        calls += [("Range", pb.RangeRequest(key=b"k", **{field.name: n})) for n in (1, -1, 99)]
    calls += [
        ("Range", pb.RangeRequest(key=b"a", range_end=b"z")),
        ("Put", pb.PutRequest(key=b"k", lease=7)),
        ("Put", pb.PutRequest()),
        ("DeleteRange", pb.DeleteRangeRequest(key=b"absent")),
        ("Txn", pb.TxnRequest(success=[get])),
        ("Txn", pb.TxnRequest(success=[get], failure=[put])),
        ("Txn", pb.TxnRequest(success=[put, put])),
    ]

    async def outcomes(harness: Harness) -> list[tuple[int, bytes]]:
        return [await _outcome(link) for link in [harness.start(*call) for call in calls]]

    async def compare(harness: Harness) -> int:
        actual = await outcomes(harness)
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(direct, "MAX_PENDING", 0)
            assert actual == await outcomes(harness)
        return actual[0][0]

    async def scenario(harness: Harness) -> None:
        assert await compare(harness) == StatusCode.OK
        await harness.client.command([Kind.ALARM, "raise", 0, "corrupt"])
        assert await compare(harness) == StatusCode.DATA_LOSS
        harness.leader._state.machine.auth.enabled = True
        assert await compare(harness) == StatusCode.INVALID_ARGUMENT

    _run(tmp_path, scenario)


@pytest.mark.parametrize(
    ("is_applied", "error"),
    [
        (True, UnknownOutcome("lost")),
        (False, UnknownOutcome("lost")),
        (True, None),
        (False, NotLeader("")),
        (False, SessionExpired("evicted")),
    ],
)
def test_an_interrupted_write_is_applied_once(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch, is_applied: bool, error: Any
) -> None:
    async def scenario(harness: Harness) -> None:
        harness.intercept_write(is_applied, error)
        link = harness.start("Put", PUT)
        assert harness.gateway._direct._pending
        if error is None:
            monkeypatch.setattr(direct, "TIMEOUT_S", 0.0)
        assert (await _outcome(link))[0] == StatusCode.OK
        assert (await harness.client.range(b"k")).kvs[0].version == 2

    _run(tmp_path, scenario)


def test_a_response_that_cannot_be_encoded_fails_only_its_call(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("raftstore.gateway.convert.key_value", lambda record: 1 / 0)

    async def scenario(harness: Harness) -> None:
        reported = []
        monkeypatch.setattr(harness.gateway._tasks, "failed", lambda _, e: reported.append(e))
        links = [harness.start("Put", put) for put in (pb.PutRequest(key=b"k", prev_kv=True), PUT)]
        assert [(await _outcome(link))[0] for link in links] == [StatusCode.UNKNOWN, StatusCode.OK]
        assert len(reported) == 1

    _run(tmp_path, scenario)


def test_a_deposed_leader_serves_no_stale_read(tmp_path: pathlib.Path) -> None:
    async def scenario(harness: Harness) -> None:
        node = harness.leader._node
        with pytest.MonkeyPatch.context() as patch:
            patch.setattr(node, "_work", lambda: None)
            patch.setattr(node.raft, "receive", lambda peer, message: None)
            others = [each for each in harness.store.members.values() if each is not harness.leader]
            await comes_true(lambda: any(each.is_leader for each in others))
            next(each for each in others if each.is_leader)._propose([Kind.PUT, b"k", b"new"])
            await comes_true(lambda: others[0].hub.revision > harness.leader.hub.revision)
            link = harness.start("Range", GET)
            assert harness.gateway._direct._pending
        assert pb.RangeResponse.FromString((await _outcome(link))[1]).kvs[0].value == b"new"

    _run(tmp_path, scenario, 3)


def test_deadlines_and_flow_control_apply(
    tmp_path: pathlib.Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(harness: Harness) -> None:
        link = harness.start("Range", GET, frames.settings({frames.STREAM_WINDOW: 3}))
        await comes_true(lambda: link.frames(frames.DATA))
        assert [len(part) for _, part in link.frames(frames.DATA)] == [3]
        await link.send(frames.widen(1, 1000))
        assert await _outcome(link) == await harness.call("Range", GET)
        harness.intercept_write(True, None)
        link = harness.start("Put", PUT, **{"grpc-timeout": "1m"})
        assert (await _outcome(link))[0] == StatusCode.DEADLINE_EXCEEDED
        monkeypatch.setattr(direct, "TIMEOUT_S", 0.0)
        harness.gateway._direct.expire()

    _run(tmp_path, scenario)
