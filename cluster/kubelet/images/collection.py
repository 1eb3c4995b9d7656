"""Image garbage collection, following the upstream kubelet's rules.

When disk usage exceeds the high threshold, the least recently used images are removed until it
falls to the low threshold. Recently pulled images are kept.
"""

from __future__ import annotations

import logging
import shutil
import sys
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass

from actors.seams import Clock
from actors.tasks import Tasks
from cluster.engine.images.local import LocalImages
from cluster.engine.images.roots import InUse
from cluster.engine.interface.images import Image, ImageService
from cluster.kubelet.images.pull_records import PullRecords

log = logging.getLogger(__name__)

PERIOD_S = 300.0
_DEFAULT_CAPACITY_BYTES_MAX = 40 << 30
"""The default percentages treat a larger disk as this size: they keep 6 to 8 GiB free."""


@dataclass(frozen=True)
class Thresholds:
    """The thresholds for image garbage collection.

    Images younger than `min_age_s` are kept. If `max_age_s` is not 0, images that have been unused
    for that long are removed regardless of disk usage.
    """

    high_percent: int | None = None
    low_percent: int | None = None
    min_age_s: float = 120.0
    max_age_s: float = 0.0

    @property
    def percentages(self) -> tuple[int, int]:
        """The low and the high threshold, with upstream's defaults."""
        low = 80 if self.low_percent is None else self.low_percent
        high = 85 if self.high_percent is None else self.high_percent
        return low, high

    def __post_init__(self) -> None:
        low, high = self.percentages
        if not 0 <= low <= high <= 100:
            raise ValueError("image garbage collection: expected 0 <= low <= high <= 100")
        if self.max_age_s and self.max_age_s <= self.min_age_s:
            raise ValueError(
                "image garbage collection: the maximum age must be above the minimum age"
            )


@dataclass(frozen=True)
class Disk:
    capacity_bytes: int
    available_bytes: int

    def excess_bytes(self, thresholds: Thresholds) -> int:
        """Return the number of bytes to free, which is 0 below the high threshold."""
        low, high = thresholds.percentages
        capacity = self.capacity_bytes
        if thresholds.low_percent is None and thresholds.high_percent is None:
            capacity = min(capacity, _DEFAULT_CAPACITY_BYTES_MAX)
        used = capacity - self.available_bytes
        if used * 100 < capacity * high:
            return 0
        return max(0, used - capacity * low // 100)


@dataclass(frozen=True)
class ImageUsage:
    """When an image was first seen on this node, and when it was last used (0 for never)."""

    first_s: float
    used_s: float = 0.0

    @property
    def last_s(self) -> float:
        return max(self.first_s, self.used_s)


def is_used(image: Image, in_use: Collection[str]) -> bool:
    return any(name in in_use for name in (image.id, *image.tags, *image.digests))


def update(
    seen: Mapping[str, ImageUsage], images: Sequence[Image], in_use: Collection[str], now_s: float
) -> dict[str, ImageUsage]:
    """Return a usage record for each image on the node, marking those in use as used at `now_s`."""
    found = {}
    for image in images:
        old = seen.get(image.id) or ImageUsage(now_s)
        found[image.id] = ImageUsage(old.first_s, now_s if is_used(image, in_use) else old.used_s)
    return found


def choose(
    images: Sequence[Image],
    in_use: Collection[str],
    seen: Mapping[str, ImageUsage],
    now_s: float,
    min_age_s: float,
    unused_s: float = 0.0,
) -> list[Image]:
    """Return the images that have been unused for `unused_s`, in the order of their removal."""
    free = [each for each in images if not each.pinned and not is_used(each, in_use)]
    old = [each for each in free if now_s - seen[each.id].first_s >= min_age_s]
    old = [each for each in old if now_s - seen[each.id].last_s >= unused_s]
    return sorted(old, key=lambda each: (seen[each.id].used_s, seen[each.id].first_s))


class ImageCollector:
    """The image garbage collector. `tell(reason, message)` records a Warning on the node."""

    def __init__(
        self,
        service: ImageService,
        clock: Clock,
        disk: Callable[[], Disk],
        thresholds: Thresholds,
        tell: Callable[[str, str], None],
        records: PullRecords | None = None,
    ) -> None:
        self._service, self._clock, self._disk = service, clock, disk
        self._thresholds, self._tell, self._records = thresholds, tell, records
        self._seen: dict[str, ImageUsage] = {}
        self._tasks, self._started_s = Tasks(clock), clock.now()

    def start(self) -> None:
        self._tasks.keep("image garbage collection", self._repeat)

    async def stop(self) -> None:
        await self._tasks.stop()

    async def _repeat(self) -> None:
        while True:
            try:
                await self.collect()
            except Exception as error:  # Errors differ by runtime. The next pass retries.
                self._tasks.failed("image garbage collection", error)
            await self._clock.sleep(PERIOD_S)

    async def collect(self) -> int:
        """Run one pass and return the size of the removed images."""
        if max_age_s := self._thresholds.max_age_s:
            await self.free(sys.maxsize, self._thresholds.min_age_s, max_age_s)
        wanted = self._disk().excess_bytes(self._thresholds)
        freed = await self.free(wanted, self._thresholds.min_age_s)
        if freed < wanted:
            text = (
                f"Failed to garbage collect required amount of images. Attempted to free {wanted}"
            )
            self._tell(
                "FreeDiskSpaceFailed", f"{text} bytes, but only found {freed} bytes eligible."
            )
        return freed

    async def free(self, wanted_bytes: int, min_age_s: float = 0.0, unused_s: float = 0.0) -> int:
        """Remove unused images until `wanted_bytes` are freed, and return the bytes freed."""
        now_s, freed = self._clock.wall(), 0
        is_settled = self._clock.now() - self._started_s >= PERIOD_S
        # An image that lost its name while containers used it is in no list.
        if isinstance(self._service, LocalImages) and (wanted_bytes or is_settled):
            await self._service.collect(former_trees=is_settled)
        images, in_use = await self._service.list(), await self._service.in_use()
        if self._records is not None:
            self._records.keep_only([image.id for image in images], now_s)
        self._seen = update(self._seen, images, in_use, now_s)
        for image in choose(images, in_use, self._seen, now_s, min_age_s, unused_s):
            if freed >= wanted_bytes:
                break
            try:
                await self._service.remove(image.id)
            except InUse:  # A container has just started to use it.
                continue
            freed += image.size_bytes
            log.info("removed image %s, %d bytes", image.tags or image.id, image.size_bytes)
        return freed


def disk_of(path: str) -> Disk:
    found = shutil.disk_usage(path)
    return Disk(found.total, found.free)
