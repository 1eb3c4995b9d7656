"""The Lock and Election gRPC services, compared between a real etcd and our store.

Each case runs on both, and the results must be equal: keys (with lease names instead of IDs),
values, the order of acquisition, and error codes and messages.
"""

from __future__ import annotations

import contextlib
import pathlib
from collections.abc import Callable, Iterator
from typing import Any

import etcd_clusters as clusters
import grpc
import pytest
from patience import eventually, seconds

from raftstore.gateway import protocol_pb2 as pb

pytestmark = pytest.mark.needs("etcd", "etcdctl")
BRIEFLY_S = 0.4
"""How long to observe a call that is expected to block."""
LOCK, ELECTION, LEASE = "v3lockpb.Lock", "v3electionpb.Election", "etcdserverpb.Lease"
KV = "etcdserverpb.KV"
_ANSWERS = {
    "Lock": pb.LockResponse, "Unlock": pb.HeaderOnly, "Campaign": pb.CampaignResponse,
    "Proclaim": pb.HeaderOnly, "Leader": pb.LeaderResponse, "Resign": pb.HeaderOnly,
    "Observe": pb.LeaderResponse, "LeaseGrant": pb.LeaseGrantResponse,
    "LeaseRevoke": pb.HeaderOnly, "LeaseTimeToLive": pb.LeaseTimeToLiveResponse,
    "Range": pb.RangeResponse, "Put": pb.PutResponse, "Compact": pb.HeaderOnly,
}  # fmt: skip


class Caller:
    """One client of one cluster."""

    def __init__(self, channel: grpc.Channel) -> None:
        self._channel = channel
        self._names: dict[int, str] = {}

    def start(self, service: str, method: str, request: Any) -> Any:
        """Start a call without waiting for its result."""
        kind = self._channel.unary_stream if method == "Observe" else self._channel.unary_unary
        call = kind(
            f"/{service}/{method}",
            request_serializer=lambda message: message.SerializeToString(),
            response_deserializer=_ANSWERS[method].FromString,
        )
        if method == "Observe":
            return call(request, timeout=seconds())
        return call.future(request, timeout=seconds())

    def call(self, service: str, method: str, request: Any) -> Any:
        return self.start(service, method, request).result()

    def error(self, service: str, method: str, request: Any) -> tuple[str, str]:
        """Return the error code and message of a rejected call."""
        return told(self.start(service, method, request))

    def lease(self, name: str, ttl_s: int = 60) -> int:
        granted = self.call(LEASE, "LeaseGrant", pb.LeaseGrantRequest(TTL=ttl_s)).ID
        self._names[granted] = name
        return int(granted)

    def revoke(self, lease: int) -> None:
        self.call(LEASE, "LeaseRevoke", pb.LeaseIdRequest(ID=lease))

    def lock(self, name: bytes, lease: int) -> Any:
        return self.start(LOCK, "Lock", pb.LockRequest(name=name, lease=lease))

    def campaign(self, name: bytes, lease: int, value: bytes) -> Any:
        request = pb.CampaignRequest(name=name, lease=lease, value=value)
        return self.start(ELECTION, "Campaign", request)

    def plain(self, key: bytes) -> str:
        """Replace the lease ID in a key with the lease's name."""
        name, _, lease = key.decode().rpartition("/")
        return f"{name}/{self._names.get(int(lease, 16), lease)}"

    def keys(self, prefix: bytes) -> list[tuple[str, bytes]]:
        """Return the keys and values below a prefix, in order of creation."""
        end = prefix[:-1] + bytes([prefix[-1] + 1])
        request = pb.RangeRequest(key=prefix, range_end=end)
        found = self.call(KV, "Range", request).kvs
        by_age = sorted(found, key=lambda kv: kv.create_revision)
        return [(self.plain(kv.key), kv.value) for kv in by_age]

    def wait_for(self, prefix: bytes, number: int) -> None:
        """Wait until there are `number` contenders."""
        eventually(lambda: len(self.keys(prefix)) == number)


def told(call: Any) -> tuple[str, str]:
    with pytest.raises(grpc.RpcError) as caught:
        call.result()
    return caught.value.code().name, caught.value.details()


def waits(call: Any) -> bool:
    """Return whether a call is still blocked after a short wait."""
    try:
        call.result(timeout=BRIEFLY_S)
    except grpc.FutureTimeoutError:
        return True
    return False


@pytest.fixture(scope="module")
def both(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[Caller, Caller]]:
    folder = tmp_path_factory.mktemp("clusters")
    tls = clusters.make_certificates(folder)
    ca, cert, key = (pathlib.Path(tls[name]).read_bytes() for name in ("ca", "cert", "key"))
    credentials = grpc.ssl_channel_credentials(ca, key, cert)
    callers = []
    with contextlib.ExitStack() as stack:
        for kind in (clusters.EtcdCluster, clusters.OwnCluster):
            (folder / kind.__name__).mkdir()
            cluster = kind(folder / kind.__name__, tls)
            stack.callback(cluster.stop)
            clusters.Etcdctl(cluster.endpoints, tls).wait_ready()
            channel = grpc.secure_channel(cluster.endpoints[0], credentials)
            stack.callback(channel.close)
            callers.append(Caller(channel))
        yield callers[0], callers[1]


def locks_pass_in_the_order_of_asking(caller: Caller) -> Any:
    leases = [caller.lease(name) for name in ("first", "second", "third")]
    calls = []
    for number, lease in enumerate(leases, 1):
        calls.append(caller.lock(b"order", lease))
        caller.wait_for(b"order/", number)
    seen: list[Any] = [caller.keys(b"order/")]
    for number, call in enumerate(calls):
        seen.append([waits(later) for later in calls[number + 1 :]])
        key = call.result().key
        seen.append(caller.plain(key))
        caller.call(LOCK, "Unlock", pb.UnlockRequest(key=key))
    return [*seen, caller.keys(b"order/")]


def a_lock_is_taken_again_by_its_holder(caller: Caller) -> Any:
    lease = caller.lease("holder")
    return [caller.plain(caller.lock(b"again", lease).result().key) for _ in range(2)]


def a_lock_ends_with_a_revoked_lease(caller: Caller) -> Any:
    holder, waiter = caller.lease("holder"), caller.lease("waiter")
    caller.lock(b"revoked", holder).result()
    waiting = caller.lock(b"revoked", waiter)
    caller.wait_for(b"revoked/", 2)
    waited = waits(waiting)
    caller.revoke(holder)
    return [waited, caller.plain(waiting.result().key), caller.keys(b"revoked/")]


def a_lock_ends_with_a_lease_that_runs_out(caller: Caller) -> Any:
    holder, waiter = caller.lease("holder", 2), caller.lease("waiter")
    caller.lock(b"expired", holder).result()
    return [
        caller.plain(caller.lock(b"expired", waiter).result().key),
        caller.keys(b"expired/"),
    ]


def a_lock_without_a_lease_gets_one_of_a_minute(caller: Caller) -> Any:
    key = caller.lock(b"alone", 0).result().key
    lease = int(key.removeprefix(b"alone/"), 16)
    found = caller.call(LEASE, "LeaseTimeToLive", pb.LeaseTimeToLiveRequest(ID=lease, keys=True))
    caller.revoke(lease)
    return [found.grantedTTL, list(found.keys) == [key], caller.keys(b"alone/")]


def a_call_that_is_cancelled_waits_no_more(caller: Caller) -> Any:
    holder, waiter = caller.lease("holder"), caller.lease("waiter")
    caller.lock(b"cancel", holder).result()
    waiting = caller.lock(b"cancel", waiter)
    caller.wait_for(b"cancel/", 2)
    # etcd leaves the key behind if the call is cancelled before its write has returned.
    assert waits(waiting)
    waiting.cancel()
    caller.wait_for(b"cancel/", 1)
    return caller.keys(b"cancel/")


def a_lock_older_than_a_compaction_passes_on(caller: Caller) -> Any:
    held = caller.lock(b"old", caller.lease("holder")).result()
    for _ in range(2):
        revision = caller.call(KV, "Put", pb.PutRequest(key=b"other")).header.revision
    caller.call(KV, "Compact", pb.CompactionRequest(revision=revision))
    waiting = caller.lock(b"old", caller.lease("waiter"))
    waited = waits(waiting)
    caller.call(LOCK, "Unlock", pb.UnlockRequest(key=held.key))
    return [waited, caller.plain(waiting.result().key)]


def what_is_wrong_with_locks_is_told(caller: Caller) -> Any:
    nobody = pb.LockRequest(name=b"none", lease=12345)
    return [
        caller.error(LOCK, "Lock", nobody),
        caller.error(LOCK, "Unlock", pb.UnlockRequest(key=b"")),
        caller.call(LOCK, "Unlock", pb.UnlockRequest(key=b"none/1")).header.revision > 0,
        caller.plain(caller.lock(b"", caller.lease("unnamed")).result().key),
    ]


def elections_are_won_in_the_order_of_asking(caller: Caller) -> Any:
    first, second = caller.lease("first"), caller.lease("second")
    won = caller.campaign(b"won", first, b"one").result().leader
    waiting = caller.campaign(b"won", second, b"two")
    caller.wait_for(b"won/", 2)
    leader = pb.LeaderRequest(name=b"won")
    seen: list[Any] = [waits(waiting), won.name, caller.plain(won.key), won.lease == first]
    seen.append(caller.call(ELECTION, "Leader", leader).kv.create_revision == won.rev)
    seen.append(caller.call(ELECTION, "Leader", leader).kv.value)
    caller.call(ELECTION, "Proclaim", pb.ProclaimRequest(leader=won, value=b"other"))
    seen.append(caller.call(ELECTION, "Leader", leader).kv.value)
    caller.call(ELECTION, "Resign", pb.ResignRequest(leader=won))
    seen.append(caller.plain(waiting.result().leader.key))
    seen.append(caller.call(ELECTION, "Leader", leader).kv.value)
    late = pb.ProclaimRequest(leader=won, value=b"late")
    seen.append(caller.error(ELECTION, "Proclaim", late))
    caller.call(ELECTION, "Resign", pb.ResignRequest(leader=won))
    return [*seen, caller.keys(b"won/")]


def a_campaign_again_proclaims(caller: Caller) -> Any:
    lease = caller.lease("only")
    revisions = [
        caller.campaign(b"same", lease, value).result().leader.rev for value in (b"a", b"b", b"b")
    ]
    return [len(set(revisions)), caller.keys(b"same/")]


def leadership_ends_with_a_lease(caller: Caller) -> Any:
    first, second = caller.lease("first"), caller.lease("second")
    caller.campaign(b"ends", first, b"one").result()
    waiting = caller.campaign(b"ends", second, b"two")
    caller.wait_for(b"ends/", 2)
    caller.revoke(first)
    return caller.plain(waiting.result().leader.key)


def observers_see_each_leader_and_what_it_proclaims(caller: Caller) -> Any:
    observed = caller.start(ELECTION, "Observe", pb.LeaderRequest(name=b"seen"))
    first, second = caller.lease("first"), caller.lease("second")
    won = caller.campaign(b"seen", first, b"one").result().leader
    seen = [next(observed).kv.value]
    caller.call(ELECTION, "Proclaim", pb.ProclaimRequest(leader=won, value=b"one more"))
    seen.append(next(observed).kv.value)
    waiting = caller.campaign(b"seen", second, b"two")
    caller.wait_for(b"seen/", 2)
    caller.call(ELECTION, "Resign", pb.ResignRequest(leader=won))
    waiting.result()
    seen.append(next(observed).kv.value)
    caller.revoke(second)
    third = caller.lease("third")
    caller.campaign(b"seen", third, b"three").result()
    seen.append(next(observed).kv.value)
    observed.cancel()
    return seen


def what_is_wrong_with_elections_is_told(caller: Caller) -> Any:
    nobody = pb.LeaderRequest(name=b"nobody")
    unknown = pb.CampaignRequest(name=b"nobody", lease=12345, value=b"x")
    stranger = pb.LeaderKey(name=b"nobody", key=b"nobody/1", rev=2, lease=1)
    return [
        caller.error(ELECTION, "Leader", nobody),
        caller.error(ELECTION, "Campaign", unknown),
        caller.error(ELECTION, "Proclaim", pb.ProclaimRequest(value=b"x")),
        caller.error(ELECTION, "Resign", pb.ResignRequest()),
        caller.error(ELECTION, "Proclaim", pb.ProclaimRequest(leader=stranger, value=b"x")),
        caller.call(ELECTION, "Resign", pb.ResignRequest(leader=stranger)).header.revision > 0,
    ]


CASES: list[Callable[[Caller], Any]] = [
    locks_pass_in_the_order_of_asking,
    a_lock_is_taken_again_by_its_holder,
    a_lock_ends_with_a_revoked_lease,
    a_lock_ends_with_a_lease_that_runs_out,
    a_lock_without_a_lease_gets_one_of_a_minute,
    a_call_that_is_cancelled_waits_no_more,
    a_lock_older_than_a_compaction_passes_on,
    what_is_wrong_with_locks_is_told,
    elections_are_won_in_the_order_of_asking,
    a_campaign_again_proclaims,
    leadership_ends_with_a_lease,
    observers_see_each_leader_and_what_it_proclaims,
    what_is_wrong_with_elections_is_told,
]


@pytest.mark.parametrize("case", CASES, ids=[case.__name__ for case in CASES])
def test_locks_and_elections_are_those_of_etcd(
    both: tuple[Caller, Caller], case: Callable[[Caller], Any]
) -> None:
    """Invariant: The Lock and Election services behave like etcd's.

    Implemented in `gateway.coordination`.
    """
    etcd, ours = clusters.on_both(case, both)
    print(etcd, ours, sep="\n")
    assert ours == etcd


def test_a_lock_waiter_whose_lease_expires_gets_an_error(both: tuple[Caller, Caller]) -> None:
    """Unlike etcd 3.4, which reports the lock as acquired, return the error of later versions.

    Invariant: A client whose lease expires while it waits for a lock gets an error (etcd 3.4
    reports that the client holds the lock).

    Implemented in `coordination.acquire`.
    """
    outcomes = []
    for caller in both:
        holder, waiter = caller.lease("holder"), caller.lease("waiter")
        key = caller.lock(b"lost", holder).result().key
        waiting = caller.lock(b"lost", waiter)
        caller.wait_for(b"lost/", 2)
        caller.revoke(waiter)
        caller.call(LOCK, "Unlock", pb.UnlockRequest(key=key))
        outcomes.append(waiting)
    etcd, ours = outcomes
    assert etcd.result().key
    assert told(ours) == ("UNKNOWN", "mutex: session is expired")


def test_a_call_that_is_cancelled_early_leaves_no_key(both: tuple[Caller, Caller]) -> None:
    """Another client can read the key before the write of the lock call has returned."""
    _, ours = both
    holder, waiter = ours.lease("holder", 3600), ours.lease("waiter", 3600)
    ours.lock(b"early", holder).result()
    for _ in range(20):
        waiting = ours.lock(b"early", waiter)
        while len(ours.keys(b"early/")) < 2:
            assert not waiting.done()
        waiting.cancel()
        ours.wait_for(b"early/", 1)
