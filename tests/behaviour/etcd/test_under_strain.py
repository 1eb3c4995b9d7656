"""etcd's protocol with large results, many watches and no quorum."""

from __future__ import annotations

import contextlib
from collections.abc import Iterator
from typing import Any

import grpc
import pytest
from etcd_clusters import OwnCluster, make_certificates
from patience import eventually, seconds
from raw_client import RawClient, RawStream, put, read, txn

from raftstore.gateway import protocol_pb2 as pb

pytestmark = pytest.mark.needs("control-plane")

REQUIRE_LEADER = (("hasleader", "true"),)


@pytest.fixture(scope="module")
def store(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[OwnCluster, RawClient]]:
    folder = tmp_path_factory.mktemp("store")
    tls = make_certificates(folder)
    cluster = OwnCluster(folder, tls)
    try:
        with contextlib.closing(RawClient(cluster.endpoints, tls)) as client:
            eventually(lambda: client.page("/health")["health"] == "true")
            eventually(lambda: client.ask("KV/Put", put(b"first")))
            yield cluster, client
    finally:
        cluster.stop()


@pytest.fixture
def client(store: tuple[OwnCluster, RawClient]) -> RawClient:
    return store[1]


def test_large_results_arrive_whole_in_ranges_and_nested_transactions(client: RawClient) -> None:
    values = {b"big/%d" % number: bytes([number]) * 400_000 for number in range(8)}
    for key, value in values.items():
        revision = client.ask("KV/Put", put(key, value)).header.revision
    big = read(b"big/", b"big0")
    direct = client.ask("KV/Range", big)
    assert {kv.key: kv.value for kv in direct.kvs} == values
    assert (direct.header.revision, direct.count, direct.more) == (revision, 8, False)
    inner = txn([read(b"big/", b"big0", limit=5)])
    response = client.ask("KV/Txn", txn([read(b"first"), big, inner]))
    small, large, nested = response.responses
    limited = nested.response_txn.responses[0].response_range
    assert (response.succeeded, nested.response_txn.succeeded) == (True, True)
    assert [kv.key for kv in small.response_range.kvs] == [b"first"]
    assert large.response_range.kvs == direct.kvs
    assert (list(limited.kvs), limited.more, limited.count) == (direct.kvs[:5], True, 8)


@pytest.mark.parametrize(
    ("request_", "error"),
    [
        (read(b"k", sort_order=-9), "invalid sort option"),
        (txn([read(b"k", revision=-9)]), "required revision has been compacted"),
        (txn([*[read(b"k")] * 99, txn([read(b"k")] * 29)]), "too many operations"),
    ],
    ids=["sort order", "revision", "nested operations"],
)
def test_requests_that_etcd_rejects(client: RawClient, request_: Any, error: str) -> None:
    method = "KV/Range" if isinstance(request_, pb.RangeRequest) else "KV/Txn"
    assert error in client.tell(method, request_)


def test_a_watch_continues_after_a_rejected_one_and_a_half_close(client: RawClient) -> None:
    with contextlib.closing(client.watch()) as stream:
        stream.create(key=b"half", start_revision=-9)
        assert "compacted" in stream.take().cancel_reason
        stream.create(key=b"half")
        assert stream.take().created
        for _ in range(300):
            stream.ask_progress()
        stream.send(None)
        assert {stream.take().watch_id for _ in range(300)} == {-1}
        client.ask("KV/Put", put(b"half", b"closed"))
        assert stream.take().events[0].kv.value == b"closed"


@pytest.mark.more
def test_twelve_thousand_watches_on_one_stream(client: RawClient) -> None:
    with contextlib.closing(client.watch()) as stream:
        for _ in range(12_000):
            stream.create(key=b"many")
        assert not any(stream.take().canceled for _ in range(12_000))
        client.ask("KV/Put", put(b"many"))
        assert len({stream.take().watch_id for _ in range(12_000)}) == 12_000


def test_without_quorum_local_requests_work_and_those_that_require_a_leader_fail(
    store: tuple[OwnCluster, RawClient],
) -> None:
    """This test stops two members, so it comes last."""
    cluster, client = store
    revision = client.ask("KV/Put", put(b"history", b"kept")).header.revision
    eventually(lambda: client.ask("KV/Range", read(b"history", serializable=True)).kvs)
    channel = client._channel
    watch = channel.stream_stream(
        "/etcdserverpb.Watch/Watch", pb.WatchRequest.SerializeToString, pb.WatchResponse.FromString
    )
    strict = RawStream(lambda requests: watch(requests, metadata=REQUIRE_LEADER))
    strict.create(key=b"history")
    assert strict.take().created
    cluster.kill("m1")
    cluster.kill("m2")

    assert strict.take() == "UNAVAILABLE: etcdserver: no leader"
    strict.close()
    with pytest.raises(grpc.RpcError, match="no leader"):
        channel.unary_unary("/etcdserverpb.KV/Range")(b"", seconds(), REQUIRE_LEADER)
    assert client.ask("Maintenance/HashKV").header.revision == revision
    members = channel.unary_unary("/etcdserverpb.Cluster/MemberList")(b"", seconds())
    assert len(pb.MembersResponse.FromString(members).members) == 3
    snapshot = channel.unary_stream("/etcdserverpb.Maintenance/Snapshot")(b"", seconds())
    assert b"history" in b"".join(pb.SnapshotResponse.FromString(part).blob for part in snapshot)
    with contextlib.closing(client.watch()) as stream:
        stream.create(key=b"history", start_revision=revision)
        assert stream.take().created
        assert stream.take().events[0].kv.value == b"kept"
