"""Tracks the pods that are affected when their lender exits. See `cluster.machinery.loans`.

Ray then allocates the lent resources again. A pod with the lender's GPUs must stop at once, and a
pod that outlives its lender needs its own reservation. The garbage collector deletes all others.
"""

from __future__ import annotations

import asyncio
import contextlib
import logging
import os
from collections.abc import Awaitable, Callable, Collection, Sequence

from actors import state_files
from actors.errors import HostUnavailable
from actors.seams import Clock
from cluster.engine import records
from cluster.kubelet.allocation.ray_resources import Amounts, together
from cluster.machinery import loans
from cluster.machinery.loans import Loan

log = logging.getLogger(__name__)

FindExited = Callable[[Collection[str]], Awaitable[set[str]]]
_FILE = "ray-loans.json"
_CHECK_S = 1.0
_GPU_CHECK_S = 0.1


class Borrowers:
    def __init__(self, find_exited: FindExited, clock: Clock, data_dir: str) -> None:
        self._find_exited = find_exited
        self._clock = clock
        self._path = os.path.join(data_dir, _FILE)
        saved = records.read_json(data_dir, _FILE) or {}
        self._loans = {uid: loan for uid, text in saved.items() if (loan := loans.decode(text))}
        self._exited: set[str] = set()
        self._added = asyncio.Event()
        self._checking = asyncio.Lock()

    def uids(self) -> set[str]:
        return set(self._loans)

    def gpus(self, uid: str) -> Sequence[str]:
        return self._loans[uid].gpus if uid in self._loans else ()

    def all_gpus(self) -> set[str]:
        return {device for loan in self._loans.values() for device in loan.gpus}

    def debt(self) -> Amounts:
        """Return the resources that pods still use after their lenders have exited."""
        lasting = [loan for loan in self._loans.values() if loan.outlives_lender]
        return together(loan.amounts for loan in lasting if loan.lender in self._exited)

    def add(self, uid: str, loan: Loan) -> None:
        self._save(self._loans | {uid: loan})
        self._added.set()

    def remove(self, uid: str) -> None:
        if self._loans.pop(uid, None) is not None:
            with contextlib.suppress(OSError):  # The next kubelet drops the loans of deleted pods.
                self._save(self._loans)

    def _save(self, by_uid: dict[str, Loan]) -> None:
        encoded = {uid: loan.encode() for uid, loan in by_uid.items()}
        state_files.write_disposable_json(self._path, encoded)
        self._loans = by_uid

    async def check_lenders(self, *others: str) -> set[str]:
        """Return the exited lenders, including those among `others`. Raises HostUnavailable."""
        async with self._checking:
            lenders = {*others, *(loan.lender for loan in self._loans.values())}
            self._exited &= lenders
            if unknown := lenders - self._exited:
                for lender in await self._find_exited(unknown):
                    log.info("the lender %s has exited, so its loans are over", lender)
                    self._exited.add(lender)
            return set(self._exited)

    async def run(self, gpu_lost: Callable[[str, str], None]) -> None:
        while True:
            if not self._loans:
                self._added.clear()
                await self._added.wait()
            with contextlib.suppress(HostUnavailable):  # `Reservations` logs the outage.
                await self.check_lenders()
            for uid, loan in list(self._loans.items()):
                if loan.gpus and loan.lender in self._exited:
                    gpu_lost(uid, loan.gpus[0])
            await self._clock.sleep(_GPU_CHECK_S if self.all_gpus() else _CHECK_S)
