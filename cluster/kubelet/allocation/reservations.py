"""Reserves the resource requests of a node's pods in Ray. See docs/guides/ray-resources.md.

A claim records the resources that one pod may use, and is saved before the pod's containers start.
In Ray, the claims are backed by placement groups. CPU, memory and custom resources are pooled, so
the groups together cover the sum of the claims. Each GPU has its own group, because a pod needs the
same device for as long as it runs.

Releasing or shrinking a claim never waits for Ray. A background loop returns the surplus, but
gives the next pods a moment to reuse it: each group stays in the memory of Ray's head for good.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import math
import os
from collections.abc import AsyncIterator, Callable, Collection, Mapping, Sequence
from dataclasses import asdict, dataclass, replace

from actors import state_files
from actors.errors import HostUnavailable
from actors.seams import Clock
from actors.seams.hosts import Reserver
from actors.tasks import Tasks
from cluster.engine import records
from cluster.kubelet.allocation import ray_resources
from cluster.kubelet.allocation.borrowers import Borrowers, FindExited
from cluster.kubelet.allocation.ray_resources import GPU, NVIDIA_GPU, Amounts, excess, together
from cluster.machinery.loans import Loan

log = logging.getLogger(__name__)

_FILE = "ray-reservations.json"
_SAMPLE_S = 2.0
"""How often to sample the resources that Ray's tasks are using."""
_FRESH_S = 0.2
"""A sample of this age is recent enough to refuse a pod."""
_LINGER_S = 2.0
"""How long a stopped pod's resources stay reserved for other pods, if the host has room."""
_AUDIT_S, _GPU_AUDIT_S = 300.0, 10.0
"""How often to list the groups in Ray, in case a user has removed one: without and with GPUs."""


class NotReserved(Exception):
    """Ray has not granted the resources; the message says why. A later attempt may succeed."""


class HostFull(NotReserved):
    def __init__(self, names: Collection[str]) -> None:
        held = "Ray's tasks and actors, or other nodes' pods, hold too much"
        super().__init__(f"Insufficient {', '.join(sorted(names))}: {held} on this host")


@dataclass(frozen=True)
class Claim:
    amounts: Amounts
    """The claimed resources, excluding GPUs."""
    gpus: Mapping[str, str]
    """The group that holds each GPU, by device ID."""
    aliased: int = 0
    """The number of GPUs that the pod requests as `nvidia.com/gpu`."""


_NOTHING = Claim({}, {})


def _saved_claims(data_dir: str) -> dict[str, Claim]:
    saved = records.read_json(data_dir, _FILE) or {}
    return {uid: Claim(**claim) for uid, claim in saved.items()}


class Reservations:
    """Manages the Ray reservations for all pods of a node.

    The callback `gpu_lost(uid, device)` is called when Ray has given a pod's GPU to another owner.
    """

    def __init__(
        self,
        ray: Reserver,
        clock: Clock,
        data_dir: str,
        gpu_lost: Callable[[str, str], None],
        find_exited: FindExited,
    ) -> None:
        self._ray, self._clock, self._gpu_lost = ray, clock, gpu_lost
        self._path = os.path.join(data_dir, _FILE)
        self._claims = _saved_claims(data_dir)
        self.borrowers = Borrowers(find_exited, clock, data_dir)
        self._groups: dict[str, Amounts] = {}
        self._released: list[tuple[float, Amounts]] = []
        """When each of the most recent pods stopped, and its amounts."""
        self.capacity: Amounts = {}
        self.held_by_others: Amounts = {}
        self._sampled_s = self._audited_s = -math.inf
        self._lock, self._changed = asyncio.Lock(), asyncio.Event()
        self._tasks = Tasks(clock)

    async def start(self, is_running: Callable[[str], bool]) -> None:
        """Adopt the Ray placement groups that this node created before the kubelet restarted.

        Raises HostUnavailable.
        """
        total = ray_resources.from_ray(await self._ray.total())
        self.capacity = {"cpu": 0, "memory": 0} | {name: n for name, n in total.items() if n}
        async with self._exclusive():
            if self._deficit() or self._lost_gpus():
                # The cluster or Ray was restarted. Pods that have stopped must reserve again.
                self._save({uid: c for uid, c in self._claims.items() if is_running(uid)})
            await self._sample()
        await self.borrowers.check_lenders()  # Otherwise the groups for debts would be released.
        self._tasks.keep("ray reservations", self._run)
        self._tasks.keep("ray lenders", lambda: self.borrowers.run(self._gpu_lost))

    async def stop(self) -> None:
        """Stop reconciling. The reservations are kept, because the containers keep running."""
        await self._tasks.stop()

    def uids(self) -> set[str]:
        return set(self._claims) | self.borrowers.uids()

    def gpus(self, uid: str) -> Sequence[str]:
        return [*self._claims.get(uid, _NOTHING).gpus, *self.borrowers.gpus(uid)]

    def unavailable(self) -> Amounts:
        """Return the resources that are in use, but that the scheduler does not count."""
        return together([self.held_by_others, self.borrowers.debt()])

    def gpus_by_name(self) -> Amounts:
        """Count the pods' GPUs by the resource name with which they were requested."""
        aliased = sum(claim.aliased for claim in self._claims.values())
        total = sum(len(claim.gpus) for claim in self._claims.values())
        return {GPU: total - aliased, NVIDIA_GPU: aliased}

    async def borrow(self, uid: str, loan: Loan) -> None:
        """Let a pod use the resources of a Ray task or actor. Raises NotReserved."""
        if uid in self.borrowers.uids() or not (loan.gpus or loan.outlives_lender):
            return
        try:
            is_over = loan.gpus and loan.lender in await self.borrowers.check_lenders(loan.lender)
        except HostUnavailable as error:
            raise NotReserved(str(error)) from error
        if is_over:
            self._gpu_lost(uid, loan.gpus[0])
            raise NotReserved("the Ray task or actor that has lent its GPUs has exited")
        in_use = {device for other in self.uids() - {uid} for device in self.gpus(other)}
        if busy := in_use.intersection(loan.gpus):
            raise NotReserved(f"another pod still uses GPU {min(busy)}")
        self.borrowers.add(uid, loan)

    async def reserve(self, uid: str, requests: Amounts) -> None:
        """Increase a pod's reservation to cover its requests.

        On failure, this raises NotReserved and leaves the reservation unchanged. If the reservation
        already covers the requests, Ray is not called, so containers can restart while Ray is
        unavailable.
        """
        claim = self._claims.get(uid, _NOTHING)
        more = excess(ray_resources.reservable(requests), claim.amounts)
        gpu_count = more.pop(GPU, 0) - len(claim.gpus)
        if not more and gpu_count <= 0:
            return
        try:
            async with self._exclusive():
                await self._grow(uid, more, max(0, gpu_count), requests.get(NVIDIA_GPU, 0))
        except HostUnavailable as error:
            raise NotReserved(str(error)) from error
        finally:
            self._changed.set()  # A failed attempt may have left a surplus.

    def shrink(self, uid: str, requests: Amounts) -> None:
        """Reduce a pod's reservation to its requests.

        Call this after the new limits are enforced.
        """
        claim = self._claims.get(uid, _NOTHING)
        if surplus := excess(claim.amounts, requests):
            smaller = replace(claim, amounts=excess(claim.amounts, surplus))
            self._save(self._claims | {uid: smaller})
            self._changed.set()

    def release(self, uid: str) -> None:
        """Release a pod's reservation. Call this only when none of its containers can run."""
        self.borrowers.remove(uid)
        if (claim := self._claims.pop(uid, None)) is not None:
            self._released = [*self._recently_released(), (self._clock.now(), claim.amounts)]
            self._changed.set()
            try:
                self._save(self._claims)
            except OSError as error:  # A full disk must not keep pods from being deleted.
                log.warning("failed to save the release of pod %s: %s", uid, error)

    def _save(self, claims: dict[str, Claim]) -> None:
        state_files.write_disposable_json(
            self._path, {uid: asdict(claim) for uid, claim in claims.items()}
        )
        self._claims = claims

    @contextlib.asynccontextmanager
    async def _exclusive(self) -> AsyncIterator[None]:
        """Hold the lock on the placement groups, refreshing the cached list if it is stale.

        The list is also refreshed after a failed call to Ray, whose outcome is unknown.
        """
        async with self._lock:
            try:
                has_gpus = any(claim.gpus for claim in self._claims.values())
                if self._clock.now() - self._audited_s > (_GPU_AUDIT_S if has_gpus else _AUDIT_S):
                    await self._audit()
                yield
            except HostUnavailable:
                self._audited_s = -math.inf
                raise

    async def _audit(self) -> None:
        groups = await self._ray.groups()
        self._groups = {group: ray_resources.from_ray(bundle) for group, bundle in groups.items()}
        self._audited_s = self._clock.now()

    async def _grow(self, uid: str, more: Amounts, gpu_count: int, aliased: int) -> None:
        await self._restore_gpus()
        await self._release_unused_gpus()
        deficit = excess(together([self._claimed(), more]), self._pooled())
        # A pod that borrows its CPUs must not wait for CPUs that other pods lack.
        missing = {name: amount for name, amount in deficit.items() if name in more}
        await self._check_room({**missing, GPU: gpu_count})
        if missing and await self._add(missing) is None:
            raise HostFull(missing)
        gpus: dict[str, str] = {}
        for _ in range(gpu_count):
            if (group := await self._add({GPU: 1})) is None:
                raise HostFull([GPU])
            gpus[await self._ray.gpu_of(group)] = group
        if gpus.keys() & {*self._lost_gpus(), *self.borrowers.all_gpus()}:
            raise HostFull([GPU])  # The device's previous pod is still being stopped.
        old = self._claims.get(uid, _NOTHING)
        claim = Claim(together([old.amounts, more]), {**old.gpus, **gpus}, old.aliased or aliased)
        self._save(self._claims | {uid: claim})

    async def _check_room(self, amounts: Amounts) -> None:
        """Raise HostFull if the host lacks these resources.

        This is checked before a placement group is created, because Ray itself reports a full host
        only by timing out.
        """
        if excess(amounts, self._free()) and self._clock.now() - self._sampled_s > _FRESH_S:
            await self._sample()
        if lacking := excess(amounts, self._free()):
            raise HostFull(lacking)

    async def _add(self, amounts: Amounts) -> str | None:
        group = await self._ray.reserve(ray_resources.to_ray(amounts))
        if group is None:
            await self._sample()
        else:
            self._groups[group] = amounts
        return group

    async def _remove(self, group: str) -> None:
        await self._ray.release(group)
        del self._groups[group]

    async def _sample(self, *, may_audit: bool = False) -> None:
        available = await self._ray.available()
        if available is not None:
            free = ray_resources.from_ray(available)
            # If Ray reports reserved resources as free, a user may have removed their group.
            is_suspicious = excess(together([free, *self._groups.values()]), self.capacity)
            if may_audit and is_suspicious:
                await self._audit()
            ours = together([free, *self._groups.values()])
            self.held_by_others = excess(self.capacity, ours)
        self._sampled_s = self._clock.now()

    def _free(self) -> Amounts:
        return excess(self.capacity, together([self.held_by_others, *self._groups.values()]))

    def _pool(self) -> dict[str, Amounts]:
        return {group: amounts for group, amounts in self._groups.items() if GPU not in amounts}

    def _pooled(self) -> Amounts:
        return together(self._pool().values())

    def _claimed(self) -> Amounts:
        claims = [claim.amounts for claim in self._claims.values()]
        return together([*claims, self.borrowers.debt()])

    def _recently_released(self) -> list[tuple[float, Amounts]]:
        now_s = self._clock.now()
        return [(at_s, amounts) for at_s, amounts in self._released if now_s - at_s < _LINGER_S]

    def _surplus(self) -> Amounts:
        """Return the pooled resources that must go back to Ray now."""
        unused = excess(self._pooled(), self._claimed())
        if excess(unused, self._free()):
            return unused  # The host is nearly full, so Ray's tasks may be waiting for them.
        return excess(unused, together(amounts for _, amounts in self._recently_released()))

    def _deficit(self) -> Amounts:
        return excess(self._claimed(), self._pooled())

    def _lost_gpus(self) -> dict[str, str]:
        """Return the GPUs that pods hold but Ray no longer reserves, each mapped to its pod's
        UID.
        """
        return {
            device: uid
            for uid, claim in self._claims.items()
            for device, group in claim.gpus.items()
            if group not in self._groups
        }

    async def _run(self) -> None:
        problem = ""
        while True:
            self._changed.clear()
            try:
                async with self._exclusive():
                    await self._reconcile()
                problem = ""
            except HostUnavailable as error:
                if problem != str(error):
                    log.warning("failed to update reservations in Ray, retrying: %s", error)
                problem = str(error)
            timer = self._clock.call_later(_SAMPLE_S, self._changed.set)
            try:
                await self._changed.wait()
            finally:
                timer.cancel()

    async def _reconcile(self) -> None:
        """Create and release placement groups until they match the pods' resource claims."""
        if self._clock.now() - self._sampled_s >= _SAMPLE_S / 2:
            await self._sample(may_audit=True)  # Before any change, because Ray's report lags.
        await self._restore_gpus()
        await self._release_unused_gpus()
        while step := ray_resources.next_release(self._pool(), self._surplus()):
            group, still_needed = step
            # Releasing first would let a queued task take what running pods use.
            if still_needed and (
                excess(still_needed, self._free()) or await self._add(still_needed) is None
            ):
                break
            await self._remove(group)
        deficit = self._deficit()
        if obtainable := excess(deficit, excess(deficit, self._free())):
            await self._add(obtainable)

    async def _release_unused_gpus(self) -> None:
        used = {group for claim in self._claims.values() for group in claim.gpus.values()}
        for group in sorted(self._groups.keys() - self._pool().keys() - used):
            await self._remove(group)

    async def _restore_gpus(self) -> None:
        """Reserve the GPUs of running pods again after Ray has lost their placement groups.

        Ray cannot reserve a specific device, so free GPUs are reserved one by one until the
        required GPUs are among them. The caller releases the others.
        """
        if self._lost_gpus():
            await self._release_unused_gpus()
        while self._lost_gpus() and (group := await self._add({GPU: 1})):
            device = await self._ray.gpu_of(group)
            if uid := self._lost_gpus().get(device):
                claim = self._claims[uid]
                self._save(self._claims | {uid: replace(claim, gpus={**claim.gpus, device: group})})
        if GPU not in self._free():  # Otherwise Ray was only slow, and the next pass tries again.
            for device, uid in self._lost_gpus().items():
                self._gpu_lost(uid, device)
