"""Lends the resources of the calling Ray task or actor to a pod. `lending` has the decisions.

This module imports Ray, so the handle loads it only in a Ray worker.
"""

from __future__ import annotations

import asyncio
import concurrent.futures
import contextlib
import functools
import secrets
import threading
import time
from collections.abc import Awaitable, Hashable
from dataclasses import replace
from typing import cast

from actors.errors import HostUnavailable
from actors.hosts import ray_shares
from actors.hosts.ray_shares import GroupLease, Share
from actors.tasks import alongside, wait_for
from cluster.client import Client, ClientError
from cluster.client.commands import API_UNREACHABLE
from cluster.handle import isolation, lending, notices
from cluster.handle.errors import InfrastructureError
from cluster.handle.pod_tracking import TrackedPod
from cluster.handle.session import Session
from cluster.kubelet.allocation import ray_resources
from cluster.kubelet.allocation.ray_resources import Amounts
from cluster.kubelet.pods import pod_worker
from cluster.machinery import loans, meta
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError

DEADLOCK_S = 15.0
"""How long a pod may wait for more of an exclusive resource than its caller can lend."""
_POLL_S = 0.25
_FOLLOW_S = 5.0
_STOP_S = 30.0
_OVERSUBSCRIBED = (
    "no CPUs are free, so pods share the CPUs of their Ray task or actor, and may run slowly: "
    "raise its num_cpus to the sum of its pods' requests"
)
_lock = threading.Lock()


@functools.lru_cache(maxsize=1)  # A process runs one task or actor at a time.
def _open_account(identity: str) -> tuple[Share, lending.Account]:
    share = ray_shares.current(identity)
    return share, lending.Account(ray_resources.from_ray(share.resources), share.gpus)


def _current_flow() -> Hashable:
    try:
        return asyncio.current_task()
    except RuntimeError:
        return threading.current_thread()


class Child:
    """One pod's use of its caller's resources."""

    def __init__(
        self, session: Session, caller: str, manifest: Object, namespace: str, *, outlives: bool
    ) -> None:
        self._session = session
        self._manifest = manifest
        self._name = meta.name(manifest)
        self._namespace = namespace
        self._flow = _current_flow()
        with _lock:
            self._share, self._account = _open_account(caller)
        self._requests = lending.requests(manifest)
        self._needs = ray_resources.reservable(self._requests)
        self._loan = loans.Loan(caller, {}, outlives_lender=outlives)
        self._lease: GroupLease | None = None
        self._may_oversubscribe = "cpu" in self._account.held or bool(self._share.group_id)
        self._cpu_limit = self._account.held.get("cpu", 0)
        self._contended: set[str] = set()
        """The exclusive resources that the caller holds, but cannot lend in the needed amount."""
        self._last_progress_s = time.monotonic()
        self._follower: concurrent.futures.Future[None] | None = None

    # ---- before the pod's creation

    async def prepare(self, timeout_s: float) -> None:
        """Add the loan to the manifest. Raises RuntimeError and TimeoutError."""
        if not self._needs or not (self._account.held or self._share.group_id):
            return
        try:
            await self._arrange_loan(timeout_s)
        except HostUnavailable as error:
            raise InfrastructureError("RayUnavailable", str(error)) from error
        except (ClientError, ApiError) as error:
            if isinstance(error, ApiError) and error.code < 500 and error.code != 429:
                raise
            raise InfrastructureError(API_UNREACHABLE, str(error)) from error
        self._last_progress_s = time.monotonic()

    async def _arrange_loan(self, timeout_s: float) -> None:
        own_node = await self._find_node(self._share.host_id)
        node = own_node or await self._find_node()
        if node is None:
            await self._check_feasible()
            return
        self._contended = lending.exclusive(self._needs).keys() & self._account.held.keys()
        if not self._loan.outlives_lender:
            if own_node:
                self._contended &= self._account.out_of_reach(self._flow, self._needs)
            node = await self._borrow(own_node, timeout_s) or node
        self._cpu_limit = lending.capacity(node).get("cpu", 0)
        self._edit_manifest(node)

    async def _list_nodes(self, host_id: str = "") -> list[Object]:
        if not host_id:
            nodes = await self._session.call(isolation.cached_nodes)
            return [
                node for node in nodes if loans.HOST_LABEL in node["metadata"].get("labels", ())
            ]
        # A pod may be pinned to this host, so a cached node could hide a recent cordon.
        selector = f"{loans.HOST_LABEL}={host_id}"
        page = await self._session.call(
            lambda client: client.list("nodes", label_selector=selector)
        )
        return list(page["items"])

    async def _find_node(self, host_id: str = "") -> Object | None:
        nodes = await self._list_nodes(host_id)
        suitable = lending.suitable_nodes(nodes, self._manifest["spec"], self._requests)
        return secrets.choice(suitable) if suitable else None

    async def _check_feasible(self) -> None:
        nodes = await self._list_nodes()
        if any(lending.is_large_enough(node, self._requests) for node in nodes):
            return
        self._may_oversubscribe = False
        if not nodes:
            return  # The cluster does not share resources with Ray.
        bundle = ray_resources.to_ray(self._needs)
        if await self._session.offload(lambda: ray_shares.is_infeasible(bundle)):
            raise RuntimeError(
                f"pod {self._name} cannot start, because no Ray host has {bundle}: "
                "request less, add a larger host, or wait for one with borrow=False"
            )

    async def _borrow(self, own_node: Object | None, timeout_s: float) -> Object | None:
        """Borrow from the caller or from its placement group, and return the lender's node."""
        start_s = time.monotonic()
        while True:
            with _lock:  # Another thread must not take the resources between these two steps.
                lacking = self._account.lacks(self._needs)
                if not lacking:
                    return self._borrow_from_caller(own_node)
            if share := await self._session.offload(functools.partial(self._ask_group, lacking)):
                return await self._borrow_from_group(share)
            waited_s = time.monotonic() - start_s
            if not await self._should_wait(lacking, waited_s):
                with _lock:
                    return self._borrow_from_caller(own_node)
            if waited_s > timeout_s:
                raise TimeoutError(
                    f"pod {self._name} has waited {timeout_s:g} s for {', '.join(lacking)} of its "
                    "Ray caller or placement group: run fewer pods at once, or raise timeout_s"
                )
            await self._session.call(lambda _: asyncio.sleep(_POLL_S))

    def _ask_group(self, lacking: Amounts) -> Share | None:
        group_id = self._share.group_id
        bundle = ray_resources.to_ray({name: self._needs[name] for name in lacking})
        if group_id and self._lease is None:
            self._lease = ray_shares.lease(group_id, bundle)
        return self._lease.share() if self._lease else None

    async def _should_wait(self, lacking: Amounts, waited_s: float) -> bool:
        """Return whether to wait for the group or for sibling pods, instead of for a node."""
        if self._lease and waited_s < DEADLOCK_S:
            return True
        held = {name: amount for name, amount in lacking.items() if name in self._account.held}
        if self._contended or not (self._lease or held):
            return False
        bundle = ray_resources.to_ray(lacking)
        return not await self._session.offload(lambda: ray_shares.is_available(bundle))

    def _borrow_from_caller(self, own_node: Object | None) -> Object | None:
        self._take_back()
        if own_node:
            grant = self._account.lend(self._name, self._flow, self._needs)
            self._loan = replace(self._loan, amounts=grant.amounts, gpus=grant.gpus)
        return own_node

    async def _borrow_from_group(self, share: Share) -> Object:
        node = await self._find_node(share.host_id)
        if node is None:
            raise RuntimeError(
                f"pod {self._name} cannot use its caller's placement group, because no node on Ray "
                f'host {share.host_id} accepts the pod: use nodes="auto", or pass borrow=False'
            )
        self._loan = loans.Loan(share.identity, ray_resources.from_ray(share.resources), share.gpus)
        return node

    def _edit_manifest(self, node: Object) -> None:
        spec = self._manifest["spec"]
        if lending.exclusive(self._loan.amounts):
            spec = lending.require_node(spec, node)
        elif self._may_oversubscribe and "cpu" in self._needs:
            spec = lending.prefer_host(spec, node)
        if self._loan.gpus and spec.get("terminationGracePeriodSeconds") == 0:
            # With a grace period, the object exists until the containers have stopped.
            spec["terminationGracePeriodSeconds"] = 1
        self._manifest["spec"] = spec
        if self._loan.amounts:
            self._manifest["metadata"]["annotations"][loans.ANNOTATION] = self._annotation()

    def _annotation(self) -> str:
        amounts = lending.by_requested_names(self._loan.amounts, self._requests)
        return replace(self._loan, amounts=amounts).encode()

    # ---- while the pod starts

    async def supervise(self, pod: TrackedPod, start: Awaitable[Object]) -> Object:
        """Await the pod's start, on the connection's thread."""
        async with alongside(start) as (task,):
            while not task.done():
                self._observe(pod.latest)
                # A sibling's exit can unblock this pod without changing its state.
                await asyncio.wait([task], timeout=_POLL_S)
            return cast(Object, task.result())

    def _observe(self, pod: Object) -> None:
        """Unblock a pod that waits for CPUs. Raises RuntimeError if its wait may be a deadlock."""
        shortages = lending.shortages(pod)
        if "cpu" in shortages and self._may_oversubscribe:
            self._oversubscribe(pod)
        if self._loan.amounts and self._follower is None:
            delay_s = _FOLLOW_S if loans.annotation(pod) == self._annotation() else 0
            self._follower = self._session.connection.submit(
                lambda client: self._follow(client, delay_s)
            )
        contended = shortages & self._contended
        if not contended:
            self._last_progress_s = time.monotonic()
        elif time.monotonic() - self._last_progress_s > DEADLOCK_S:
            raise RuntimeError(
                f"pod {self._name} waits for {', '.join(sorted(contended))}, which its Ray caller "
                "holds but cannot lend, and that can deadlock. Give the caller either none, or "
                "enough for all its pods in whole units, on a host with a node. Only a pod's owner "
                "can lend to it. To wait anyway, pass borrow=False"
            )

    def _oversubscribe(self, pod: Object) -> None:
        cpu = lending.requests(pod).get("cpu", 0)  # Admission may have added defaults or overhead.
        if self._loan.amounts.get("cpu", 0) >= cpu:
            return
        if not self._account.oversubscribe(self._name, self._flow, cpu, self._cpu_limit):
            return
        if self._account.is_oversubscribed():
            notices.log_api_warning(_OVERSUBSCRIBED)
        self._loan = replace(self._loan, amounts={**self._loan.amounts, "cpu": cpu})
        self._stop_following()  # The next follower writes the new loan at once.

    async def _follow(self, client: Client, delay_s: float) -> None:
        """Keep the pod's annotation current, and close the loan when the pod stops by any cause."""
        await asyncio.sleep(delay_s)
        while True:
            with contextlib.suppress(ApiError, ClientError):
                pod = await client.find("pods", self._name, self._namespace)
                if pod is None or pod_worker.is_terminal(pod):
                    break
                if loans.annotation(pod) != self._annotation():
                    patch = {"metadata": {"annotations": {loans.ANNOTATION: self._annotation()}}}
                    await client.patch("pods", self._name, patch, self._namespace)
            await asyncio.sleep(_FOLLOW_S)
        await asyncio.to_thread(self._take_back)

    def _stop_following(self) -> None:
        if self._follower is not None:
            self._follower.cancel()
            self._follower = None

    # ---- after the pod's deletion

    async def release(self, client: Client) -> None:
        """Close the loan. Ray may allocate the GPUs again as soon as the caller returns."""
        self._stop_following()
        try:
            if self._loan.gpus:
                with contextlib.suppress(TimeoutError):  # The node also watches the lender.
                    await wait_for(self._await_removal(client), _STOP_S)
        finally:
            self._take_back()

    async def _await_removal(self, client: Client) -> None:
        while True:
            with contextlib.suppress(ApiError, ClientError):
                if await client.find("pods", self._name, self._namespace) is None:
                    return
            await asyncio.sleep(_POLL_S)

    def _take_back(self) -> None:
        self._account.take_back(self._name)
        lease, self._lease = self._lease, None
        if lease is not None:
            lease.release()
