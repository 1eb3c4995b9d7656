"""Local volumes move between real kubelets, and survive an interruption at each step."""

from __future__ import annotations

import contextlib
import errno
import json
import os
import ssl
import threading
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

import msgpack
import pytest
from moving_cluster import Ledger, MovingCluster
from node_cluster import IDLE
from patience import eventually, seconds
from volume_cluster import claim, of_claim, user

from cluster.kubelet.volumes.moving import reading, receiver
from cluster.kubelet.volumes.moving.copies import VolumeCopies
from cluster.kubelet.volumes.moving.replica import Replica
from cluster.lifecycle import volumes
from cluster.lifecycle.errors import InvalidRequest, LifecycleError, NotReady
from cluster.lifecycle.progress import Progress
from cluster.machinery import local_volumes, meta, volume_moves
from cluster.machinery.status import ApiError
from cluster.machinery.volume_moves import Phase, Request

pytestmark = pytest.mark.needs("kubectl", "mounts")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[MovingCluster]:
    with pytest.MonkeyPatch.context() as patch:
        # A real sync would wait for the files of all other tests.
        patch.setattr(reading.syscalls, "syncfs", lambda _descriptor: None)
        with contextlib.closing(MovingCluster(tmp_path_factory.mktemp("cluster"))) as started:
            yield started


@pytest.fixture(scope="module")
def ledger(cluster: MovingCluster) -> Ledger:
    """One workload for many tests, so that its volume also returns to nodes that it has left."""
    return Ledger(cluster, "shared")


@contextlib.contextmanager
def budget(cluster: MovingCluster, ledger: Ledger) -> Iterator[None]:
    """Forbid the eviction of the ledger's pod."""
    resource = "poddisruptionbudgets.policy"
    spec = {"minAvailable": 1, "selector": {"matchLabels": {"app": ledger.name}}}
    head = {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": "all"}}
    cluster.create(resource, head | {"spec": spec})
    try:
        yield
    finally:
        cluster.ask(lambda api: api.delete(resource, "all", "default"))


def test_a_claim_keeps_its_volume_and_its_writes_on_the_new_node(
    cluster: MovingCluster, ledger: Ledger
) -> None:
    """Invariant: Pods never write to two copies of a volume, and a move loses no write.

    Implemented in `copies.VolumeCopies.admit`, `mover.VolumeMover`.
    """
    before, home = ledger.volume(), ledger.node
    for target in (ledger.other_nodes[0], home):
        ledger.move(Request(target=target), seconds())
        ledger.assert_whole_on(target)
    assert ledger.volume()["metadata"]["uid"] == before["metadata"]["uid"]
    patch = {"spec": {"nodeAffinity": local_volumes.affinity_to(ledger.other_nodes[0])}}
    with pytest.raises(ApiError, match="field is immutable"):
        cluster.ask(lambda api: api.patch("persistentvolumes", meta.name(before), patch))


@pytest.mark.needs("loop-devices", "mkfs.ext4")
def test_the_file_systems_of_one_pod_move_together_and_are_deleted_with_their_claims(
    cluster: MovingCluster,
) -> None:
    ledger = Ledger(cluster, "pair", "local", claims=2)
    source = ledger.node
    ledger.move(Request(), seconds())
    assert ledger.node != source
    ledger.assert_whole_on(ledger.node)
    ledger.delete()


def test_a_budget_delays_the_move_and_a_cancellation_leaves_the_pod_running(
    cluster: MovingCluster, ledger: Ledger
) -> None:
    source, pod = ledger.node, cluster.find("pods", "shared-0", "default")
    with budget(cluster, ledger):
        ledger.move(Request())
        eventually(lambda: "disruption budget" in ledger.record.message)
        volume = ledger.volume()
        cluster.ask(lambda api: volumes.cancel(api, [volume], Progress()))
        eventually(lambda: ledger.record.phase == Phase.FAILED)
    nodes = {source: cluster.find("nodes", source)}
    assert volumes.describe(ledger.volume(), nodes).detail == "the last move was cancelled"
    ledger.assert_whole_on(source)
    assert cluster.find("pods", "shared-0", "default")["metadata"]["uid"] == pod["metadata"]["uid"]


def test_only_the_target_can_read_a_moving_volume(cluster: MovingCluster, ledger: Ledger) -> None:
    source, (target, bystander) = ledger.node, ledger.other_nodes
    handle = local_volumes.handle_of(ledger.volume())

    def status_for(name: str, *groups: str) -> int:
        files = cluster._files(name, groups)
        context = ssl.create_default_context(cafile=files["ca"])
        context.load_cert_chain(files["cert"], files["key"])
        body = msgpack.packb({"id": ledger.record.id, "is_final": False, "ranges": []})
        url = f"https://{cluster.kubelets[source].address}/volumes/{handle}/read"
        handlers = urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=context)
        try:
            with urllib.request.build_opener(*handlers).open(url, body) as response:
                return int(response.status)
        except urllib.error.HTTPError as error:
            error.close()
            return error.code

    with budget(cluster, ledger):
        ledger.move(Request(target=target))
        eventually(lambda: ledger.record.phase == Phase.STOPPING)
        assert status_for(f"system:node:{target}", "system:nodes") == 200
        assert status_for(f"system:node:{bystander}", "system:nodes") == 403
        assert status_for("another-admin", "system:masters") == 403
    assert ledger.wait_for_result().phase == Phase.MOVED
    ledger.assert_whole_on(target)
    assert status_for(f"system:node:{target}", "system:nodes") == 403


def test_a_pod_without_a_controller_is_deleted_only_on_request(cluster: MovingCluster) -> None:
    cluster.create("persistentvolumeclaims", claim("bare", storageClassName="directory"))
    cluster.create("pods", user("bare", f"echo kept >/data/file; {IDLE}", volume=of_claim("bare")))
    cluster.runs("bare")
    selected = cluster.ask(lambda api: volumes.select(api, ["default/bare"], "other", ""))
    with pytest.raises(InvalidRequest, match="no controller would recreate it"):
        cluster.ask(lambda api: volumes.move(api, selected, Request(), seconds(), Progress()))
    request = Request(deletes_pods=True)
    cluster.ask(lambda api: volumes.move(api, selected, request, seconds(), Progress()))
    cluster.create("pods", user("reader", "cat /data/file", volume=of_claim("bare")))
    assert cluster.ended("reader") == "kept\n"
    reader = cluster.find("pods", "reader", "default")
    assert reader["spec"]["nodeName"] != local_volumes.node_of(selected[0])


def test_wrong_requests_are_refused_with_their_cause(
    cluster: MovingCluster, ledger: Ledger
) -> None:
    source, target = ledger.node, ledger.other_nodes[0]
    with pytest.raises(InvalidRequest, match="no claim typo in the namespace default"):
        cluster.ask(lambda api: volumes.select(api, ["typo"], "default", ""))
    with pytest.raises(InvalidRequest, match="there is no node node-9"):
        ledger.move(Request(target="node-9"))
    cluster.ask(lambda api: api.patch("nodes", target, {"spec": {"unschedulable": True}}))
    ledger.move(Request(target=target))
    eventually(lambda: f"{target} is cordoned" in ledger.record.message)
    with pytest.raises(NotReady, match="has not begun"):
        ledger.move(Request(target=target), 0.01)
    cluster.ask(lambda api: api.patch("nodes", target, {"spec": {"unschedulable": None}}))
    patch = {"metadata": {"annotations": {volume_moves.REQUEST: json.dumps({"to": target})}}}
    name = meta.name(ledger.volume())
    cluster.ask(lambda api: api.patch("persistentvolumes", name, patch))
    assert "unknown field 'to'" in ledger.wait_for_result().message
    ledger.assert_whole_on(source)


@dataclass(frozen=True)
class Step:
    owner: type
    method: str
    side: str
    is_after: bool = False


STEPS = {
    "before the copy": Step(VolumeCopies, "begin_receiving", "target"),
    "in the first pass": Step(Replica, "write", "target"),
    "before the seal": Step(VolumeCopies, "seal", "source"),
    "after the seal": Step(VolumeCopies, "seal", "source", is_after=True),
    "before the verification": Step(Replica, "finish", "target"),
    "before the copy is durable": Step(VolumeCopies, "adopt", "target"),
    "before the commit": Step(VolumeCopies, "adopt", "target", is_after=True),
    "before the source is deleted": Step(VolumeCopies, "discard", "source"),
}
_IN_CI = ("in the first pass", "after the seal", "before the commit")
EACH_STEP = pytest.mark.parametrize(
    "step", [pytest.param(s, marks=() if s in _IN_CI else pytest.mark.more) for s in STEPS]
)


@contextlib.contextmanager
def paused_at(step: Step, start: Callable[[], None]) -> Iterator[list[OSError]]:
    """Call `start`, and hold the move at a step. An error put in the list is then raised there."""
    reached, resumed = threading.Event(), threading.Event()
    errors: list[OSError] = []
    original = getattr(step.owner, step.method)

    def pause() -> None:
        if not reached.is_set():
            reached.set()
            resumed.wait()
            for error in errors:
                raise error

    def method(*arguments: Any) -> Any:
        if not step.is_after:
            pause()
        result = original(*arguments)
        pause()
        return result

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(step.owner, step.method, method)
        try:
            start()
            assert reached.wait(seconds()), "the move did not reach the step"
            yield errors
        finally:
            resumed.set()


def interrupt(
    cluster: MovingCluster, ledger: Ledger, step: str, side: str, request: Request
) -> str:
    """Start a move, and cut off one side's kubelet at a step. Return that node."""
    victim = ledger.node if side == "source" else request.target
    with paused_at(STEPS[step], lambda: ledger.move(request)) as errors:
        cluster.freeze(victim)
        if STEPS[step].side == side:
            errors.append(OSError("killed"))
    return victim


@EACH_STEP
@pytest.mark.parametrize("side", ["source", "target"])
def test_a_move_finishes_after_a_kubelet_is_killed(
    cluster: MovingCluster, ledger: Ledger, step: str, side: str
) -> None:
    target = ledger.other_nodes[0]
    victim = interrupt(cluster, ledger, step, side, Request(target=target))
    cluster.stop_node(victim)
    cluster.start_node(victim)
    assert ledger.wait_for_result().phase == Phase.MOVED
    ledger.assert_whole_on(target)


@EACH_STEP
def test_a_move_finishes_under_a_new_controller_manager(
    cluster: MovingCluster, ledger: Ledger, step: str
) -> None:
    target = ledger.other_nodes[0]
    with paused_at(STEPS[step], lambda: ledger.move(Request(target=target))):
        cluster.restart_manager()
    assert ledger.wait_for_result().phase == Phase.MOVED
    ledger.assert_whole_on(target)


@EACH_STEP
def test_a_full_disk_leaves_one_whole_volume(
    cluster: MovingCluster, ledger: Ledger, step: str
) -> None:
    source, target = ledger.node, ledger.other_nodes[0]
    with paused_at(STEPS[step], lambda: ledger.move(Request(target=target))) as errors:
        errors.append(OSError(errno.ENOSPC, "No space left on device"))
    result = ledger.wait_for_result()
    if STEPS[step].side == "source":  # The source's steps are repeated.
        assert result.phase == Phase.MOVED
        ledger.assert_whole_on(target)
    else:
        assert (result.phase, result.message) == (
            Phase.FAILED,
            "[Errno 28] No space left on device",
        )
        ledger.assert_whole_on(source)


@EACH_STEP
def test_a_lost_target_leaves_the_volume_on_the_source_until_the_commit(
    cluster: MovingCluster, ledger: Ledger, step: str
) -> None:
    source, target = ledger.node, ledger.other_nodes[0]
    interrupt(cluster, ledger, step, "target", Request(target=target))
    cluster.lose_host(target)
    try:
        result = ledger.wait_for_result()
    finally:
        cluster.start_node(target)
    if step == "before the source is deleted":
        ledger.assert_whole_on(target)
    else:
        assert (result.phase, result.message) == (Phase.FAILED, f"{target} was lost")
        ledger.assert_whole_on(source)


@EACH_STEP
def test_a_source_that_vanishes_before_its_deadline_is_a_reported_loss_unless_all_was_read(
    cluster: MovingCluster, ledger: Ledger, step: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(receiver, "GIVE_UP_S", seconds(2))
    source, target = ledger.node, ledger.other_nodes[0]
    request = Request(target=target, deadline_s=time.time() + 1, is_drain=True)
    interrupt(cluster, ledger, step, "source", request)
    cluster.lose_host(source)
    try:
        result = ledger.wait_for_result()
        listed = cluster.ask(volumes.list_all)
        holders = cluster.holders(ledger.volume())
    finally:
        cluster.start_node(source)
    if [*STEPS].index(step) >= [*STEPS].index("before the verification"):
        assert result.phase == Phase.MOVED
        ledger.assert_whole_on(target)
        return
    assert result.message == f"{source} was lost before the copy was complete"
    [remark] = volumes.warnings([each for each in listed if ledger.claims[0] in each.claim])
    assert f"{source} is gone, with the volumes of default/{ledger.claims[0]}" in remark
    assert target in holders, "the incomplete copy may be all that remains"
    ledger.assert_whole_on(source)  # Its host has returned after all.


def test_a_near_deadline_overrides_a_budget_and_stops_the_pod_before_the_copy(
    cluster: MovingCluster, ledger: Ledger
) -> None:
    target = ledger.other_nodes[0]
    request = Request(target=target, stop_by_s=1.0, deadline_s=time.time() + 20, is_drain=True)
    with budget(cluster, ledger), paused_at(STEPS["before the copy"], lambda: ledger.move(request)):
        # The replacement must wait, although the source could run it.
        eventually(
            lambda: "moves to another node" in str(cluster.find("pods", "shared-0", "default"))
        )
    assert ledger.wait_for_result().phase == Phase.MOVED
    ledger.assert_whole_on(target)


def test_a_volume_whose_data_is_missing_does_not_move(cluster: MovingCluster) -> None:
    cluster.create("persistentvolumeclaims", claim("damaged", storageClassName="directory"))
    cluster.create("pods", user("writer", "true", volume=of_claim("damaged")))
    cluster.ended("writer")
    selected = cluster.ask(lambda api: volumes.select(api, ["damaged"], "default", ""))
    store = cluster.kubelets[local_volumes.node_of(selected[0])]._volume_sender._store
    os.rmdir(store.path(local_volumes.handle_of(selected[0]), "data"))
    with pytest.raises(LifecycleError, match="has lost its `image` or `data`"):
        cluster.ask(lambda api: volumes.move(api, selected, Request(), seconds(), Progress()))
