"""When images are pulled, which events are recorded, and which images a full disk evicts."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any
from unittest import mock

import pytest

from actors.seams.clock import SystemClock
from actors.simulation.loop import VirtualLoop
from cluster.engine.images import settings
from cluster.engine.images.local import LocalImages
from cluster.engine.images.roots import InUse
from cluster.engine.images.store import ImageStore
from cluster.engine.interface.images import HOST_IMAGE, Credentials, Image, PullFailed
from cluster.kubelet.containers.backoff import Limits
from cluster.kubelet.host import node_object
from cluster.kubelet.images import collection
from cluster.kubelet.images.access import ImageAccess
from cluster.kubelet.images.collection import Disk, ImageCollector, ImageUsage, Thresholds
from cluster.kubelet.images.manager import ImageManager, ImageNotReady, Request, policy_of
from cluster.kubelet.images.pull_records import PullRecords
from cluster.kubelet.images.verification import Verification

HERE = Image("sha256:1", tags=("docker.io/library/app:1",), size_bytes=100)


class Service:
    def __init__(self, *images: Image) -> None:
        self.images = {each.tags[0] if each.tags else each.id: each for each in images}
        self.failures: list[str] = []
        self.gate: asyncio.Event | None = None
        self.pulled: list[str] = []
        self.used: set[str] = set()

    async def find(self, reference: str) -> Image | None:
        return self.images.get(reference)

    async def pull(self, reference: str, credentials: Credentials | None) -> Image:
        if self.gate is not None:
            await self.gate.wait()
        if self.failures:
            raise PullFailed(self.failures.pop(0))
        self.pulled.append(credentials.username if credentials else "")
        self.images[reference] = HERE
        return HERE

    async def list(self) -> list[Image]:
        return list(self.images.values())

    async def remove(self, image_id: str) -> None:
        self.images = {key: each for key, each in self.images.items() if each.id != image_id}

    async def in_use(self) -> set[str]:
        return self.used


class Clock:
    now_s = 1000.0

    def wall(self) -> float:
        return self.now_s

    def now(self) -> float:
        return self.now_s

    def __getattr__(self, name: str) -> Any:
        raise AssertionError(f"{name} of the clock is not for these tests")


class Pod:
    """One container that needs an image."""

    def __init__(
        self, folder: Path, service: Service, image: str, policy: str = "IfNotPresent"
    ) -> None:
        self.clock, self.events = Clock(), list[str]()
        access = ImageAccess(service, PullRecords(str(folder), "n", self.clock), Verification())
        self.manager = ImageManager(access, self.clock, Limits(10, 300))
        self.image, self.policy, self.changed = image, policy, asyncio.Event()

    async def _secrets(self) -> Sequence[dict[str, Any]]:
        return []

    async def ask(self) -> str:
        """Return the container's waiting reason, or "" if it has the image."""
        rest = (self._secrets, self.changed.set)
        request = Request("uid", "main", 0, self.image, self.policy, *rest)
        try:
            await self.manager.ensure(request, lambda *event: self.events.append(" ".join(event)))
        except ImageNotReady as waits:
            return f"{waits.reason} {waits.retry_s:g}"
        return ""

    async def pulled(self) -> str:
        """Ask, wait for the pull, and ask again."""
        assert await self.ask() == "ContainerCreating 60"
        await self.changed.wait()
        self.changed.clear()
        return await self.ask()


def test_a_cached_image_is_used_unless_the_policy_is_always(tmp_path: Path) -> None:
    async def run() -> None:
        pod = Pod(tmp_path, Service(HERE), HERE.tags[0])
        assert await pod.ask() == ""
        name = HERE.tags[0]
        assert pod.events == [
            f'Normal Pulled Container image "{name}" already present on machine '
            "and can be accessed by the pod"
        ]
        service = Service(HERE)
        assert await Pod(tmp_path, service, name, "Always").pulled() == ""
        assert service.pulled == [""]

    asyncio.run(run())


def test_policy_never_and_invalid_names_have_specific_reasons(tmp_path: Path) -> None:
    async def run() -> None:
        pod = Pod(tmp_path, Service(), "app:1", "Never")
        assert await pod.ask() == "ErrImageNeverPull 10"
        assert any("is not present with pull policy of Never" in each for each in pod.events)
        assert "Warning Failed Error: ErrImageNeverPull" in pod.events
        assert await Pod(tmp_path, Service(), "a:b:c").ask() == "InvalidImageName 10"

    asyncio.run(run())


def test_failures_are_backed_off_and_forgotten_after_a_success(tmp_path: Path) -> None:
    async def run() -> None:
        service = Service()
        service.failures = ["no route", "no route"]
        pod = Pod(tmp_path, service, "app:1")
        assert await pod.pulled() == "ErrImagePull 5"
        assert await pod.ask() == "ImagePullBackOff 10"
        pod.clock.now_s += 9
        assert await pod.ask() == "ImagePullBackOff 1"
        assert sum("Normal BackOff" in each for each in pod.events) == 1
        pod.clock.now_s += 1
        assert await pod.pulled() == "ErrImagePull 10"
        pod.clock.now_s += 20
        assert await pod.pulled() == ""
        assert 'Warning Failed Failed to pull image "app:1": no route' in pod.events
        assert pod.events[-1] == (
            'Normal Pulled Successfully pulled image "app:1" in 0s (0s including waiting). '
            "Image size: 100 bytes."
        )

    asyncio.run(run())


def test_an_image_that_is_loaded_during_a_long_backoff_is_used_soon(tmp_path: Path) -> None:
    async def run() -> None:
        service = Service()
        service.failures = ["not found"] * 6
        pod = Pod(tmp_path, service, "app:1")
        for _ in range(5):
            await pod.pulled()
            pod.clock.now_s += 300
        assert await pod.pulled() == "ErrImagePull 10"
        pod.clock.now_s += 10
        assert await pod.ask() == "ImagePullBackOff 10"
        service.images["app:1"] = HERE
        assert await pod.ask() == ""

    asyncio.run(run())


@pytest.mark.parametrize(("policy", "is_remote"), [("Always", False), ("IfNotPresent", True)])
def test_loading_an_image_resets_the_backoff_once(
    tmp_path: Path, policy: str, is_remote: bool
) -> None:
    async def run() -> None:
        service = Service()
        service.failures = ["not found"] * 3
        pod = Pod(tmp_path, service, "app:1", policy)
        await pod.pulled()
        pod.clock.now_s += 10
        await pod.pulled()
        assert await pod.ask() == "ImagePullBackOff 10"
        service.images["app:1"] = replace(HERE, loaded=True, is_remote=is_remote)
        assert await pod.pulled() == "ErrImagePull 5"
        assert await pod.ask() == "ImagePullBackOff 10"

    asyncio.run(run())


def test_a_lookup_during_a_backoff_does_not_ask_the_api_server(tmp_path: Path) -> None:
    async def run() -> None:
        store = ImageStore(str(tmp_path / "images"))
        store.create()
        images = LocalImages(store, settings.parse({}), mock.Mock(), "never")
        catalog = mock.AsyncMock()
        images.share(mock.Mock(), catalog)
        pod = Pod(tmp_path, images, "app:1")
        pod.clock.sleep = asyncio.sleep
        with mock.patch.object(images, "pull", side_effect=PullFailed("not found")):
            assert await pod.pulled() == "ErrImagePull 5"
            assert await pod.ask() == "ImagePullBackOff 10"
            pod.clock.now_s += 10
            await pod.pulled()
        must_ask = [call.kwargs["is_missing"] for call in catalog.refresh.await_args_list]
        assert must_ask == [True, False, True]

    asyncio.run(run())


def test_deleting_a_pod_cancels_its_pull(tmp_path: Path) -> None:
    async def run() -> None:
        service = Service()
        service.gate = asyncio.Event()
        pod = Pod(tmp_path, service, "app:1")
        assert await pod.ask() == "ContainerCreating 60"
        assert await pod.ask() == "ContainerCreating 60"
        await pod.manager.forget("uid")
        service.gate.set()
        await asyncio.sleep(0)
        assert service.pulled == []

    asyncio.run(run())


def test_the_hosts_files_are_never_pulled(tmp_path: Path) -> None:
    async def run() -> None:
        service = Service()
        service.images["app"] = HOST_IMAGE
        pod = Pod(tmp_path, service, "app", "Always")
        assert await pod.ask() == ""
        assert (pod.events, service.pulled) == ([], [])

    asyncio.run(run())


def test_the_default_pull_policy_depends_on_the_tag() -> None:
    assert policy_of({"image": "a"}) == "Always"
    assert policy_of({"image": "a:latest"}) == "Always"
    assert policy_of({"image": "a:1"}) == "IfNotPresent"
    assert policy_of({"image": "a", "imagePullPolicy": "Never"}) == "Never"


def image(name: str, size_bytes: int = 10, **more: Any) -> Image:
    return Image(f"sha256:{name}", tags=(name,), size_bytes=size_bytes, **more)


def test_least_recently_used_images_are_removed_first() -> None:
    images = [image("new"), image("used"), image("old"), image("never"), image("kept", pinned=True)]
    seen = {
        "sha256:new": ImageUsage(990),
        "sha256:used": ImageUsage(0, 1000),
        "sha256:old": ImageUsage(0, 500),
        "sha256:never": ImageUsage(1),
        "sha256:kept": ImageUsage(0),
    }
    found = collection.choose(images, {"used"}, seen, 1000, 120)
    assert [each.tags[0] for each in found] == ["never", "old"]


@pytest.mark.parametrize(("used", "excess"), [(84, 0), (85, 5), (100, 20)])
def test_nothing_is_removed_below_the_high_threshold(used: int, excess: int) -> None:
    assert Disk(100, 100 - used).excess_bytes(Thresholds()) == excess


def test_only_explicit_percentages_apply_to_the_whole_of_a_large_disk() -> None:
    assert Disk(500 << 30, 22 << 30).excess_bytes(Thresholds()) == 0
    assert Disk(500 << 30, 5 << 30).excess_bytes(Thresholds()) == 3 << 30
    assert Disk(500 << 30, 22 << 30).excess_bytes(Thresholds(high_percent=85)) == 78 << 30


def test_a_full_disk_removes_unused_images_and_reports_a_shortfall() -> None:
    async def run() -> None:
        service, clock, told = Service(image("a"), image("b"), image("c")), Clock(), list[str]()
        service.used = {"sha256:b"}
        collector = ImageCollector(
            service, clock, lambda: Disk(100, 5), Thresholds(), lambda *text: told.append(text[0])
        )
        assert await collector.collect() == 0, "they have only just come"
        assert told == ["FreeDiskSpaceFailed"]
        clock.now_s += 121
        assert await collector.collect() == 20
        assert list(service.images) == ["b"]
        assert await collector.free(5) == 0

    asyncio.run(run())


def test_images_unused_for_too_long_are_removed_despite_free_space() -> None:
    async def run() -> None:
        service, clock = Service(image("a"), image("b"), image("c", pinned=True)), Clock()
        thresholds = Thresholds(max_age_s=1000)
        told = list[str]()
        tell = lambda *text: told.append(text[0])  # noqa: E731
        collector = ImageCollector(service, clock, lambda: Disk(100, 90), thresholds, tell)
        service.used = {"sha256:b"}
        await collector.collect()
        clock.now_s += 999
        await collector.collect()
        assert list(service.images) == ["a", "b", "c"]
        service.used = set()
        clock.now_s += 1
        await collector.collect()
        assert list(service.images) == ["b", "c"], "b was used a second ago"
        assert told == []

    asyncio.run(run())


def test_the_node_reports_its_largest_images() -> None:
    found = node_object.image_list([image(f"i{n}", n) for n in range(80)])
    assert len(found) == 50
    assert found[0] == {"names": ["i79"], "sizeBytes": 79}


@pytest.mark.parametrize(
    ("fields", "is_valid"),
    [
        ({"low_percent": 0, "high_percent": 0}, True),
        ({"high_percent": 100}, True),
        ({"low_percent": -1}, False),
        ({"low_percent": 86}, False),
        ({"high_percent": 101}, False),
        ({"min_age_s": 60, "max_age_s": 61}, True),
        ({"min_age_s": 60, "max_age_s": 60}, False),
    ],
)
def test_contradictory_thresholds_are_rejected(fields: dict[str, int], is_valid: bool) -> None:
    with contextlib.nullcontext() if is_valid else pytest.raises(ValueError, match="garbage"):
        Thresholds(**fields)


def test_a_large_disk_is_collected_exactly_from_its_high_threshold() -> None:
    thresholds = Thresholds(high_percent=85)
    assert Disk(100_000, 15_001).excess_bytes(thresholds) == 0
    assert Disk(100_000, 15_000).excess_bytes(thresholds) == 5000
    assert Disk(100, 15).excess_bytes(Thresholds(low_percent=85)) == 0


def collector_of(service: Any, clock: Any, free_bytes: int = 5, **more: Any) -> ImageCollector:
    return ImageCollector(
        service, clock, lambda: Disk(100, free_bytes), Thresholds(), print, **more
    )


def test_no_more_is_removed_than_needed_and_an_image_that_a_pod_has_just_taken_is_skipped() -> None:
    class Racing(Service):
        async def remove(self, image_id: str) -> None:
            if image_id == "sha256:a":
                raise InUse
            await super().remove(image_id)

    service, records = Racing(*map(image, "abcd")), mock.Mock()
    assert asyncio.run(collector_of(service, Clock(), records=records).free(20)) == 20
    assert list(service.images) == ["a", "d"]
    records.keep_only.assert_called_once_with([f"sha256:{name}" for name in "abcd"], Clock.now_s)


@pytest.mark.parametrize(
    ("running_s", "free_bytes", "former_trees"),
    [(0, 90, []), (0, 5, [False]), (collection.PERIOD_S, 90, [True])],
)
def test_a_kubelet_that_has_just_started_keeps_the_trees_of_earlier_releases(
    running_s: float, free_bytes: int, former_trees: list[bool]
) -> None:
    service, clock = mock.create_autospec(LocalImages, instance=True), Clock()
    service.list.return_value = []
    collector = collector_of(service, clock, free_bytes)
    clock.now_s += running_s
    asyncio.run(collector.collect())
    assert [call.kwargs["former_trees"] for call in service.collect.mock_calls] == former_trees


def test_collection_repeats_after_a_failure_until_it_is_stopped(
    caplog: pytest.LogCaptureFixture,
) -> None:
    async def run() -> None:
        service = mock.AsyncMock()
        service.list.side_effect = [OSError("the runtime is down"), *[[]] * 9]
        collector = collector_of(service, SystemClock(), free_bytes=90)
        collector.start()
        await asyncio.sleep(2.5 * collection.PERIOD_S)
        await collector.stop()
        await asyncio.sleep(2 * collection.PERIOD_S)
        assert service.list.call_count == 3

    with asyncio.Runner(loop_factory=VirtualLoop) as runner:
        runner.run(run())
    assert "the runtime is down" in caplog.text
