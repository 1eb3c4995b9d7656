"""Which pods may use an image that another pod has pulled to the node."""

from __future__ import annotations

import asyncio
import base64
import json
import os
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import pytest

from cluster.engine.interface.images import Credentials, Image, PullFailed, Unreachable
from cluster.kubelet.images.access import ImageAccess
from cluster.kubelet.images.pull_records import PullRecords
from cluster.kubelet.images.verification import DEFAULT, Verification

PRIVATE, PUBLIC = "r.example.com/team/app:1", "r.example.com/public:1"


class Clock:
    def wall(self) -> float:
        return time.time()

    def __getattr__(self, name: str) -> Any:
        raise AssertionError(f"{name} of the clock is not for these tests")


class Registry:
    """A fake registry and node image store. Alice and Bob may pull private images."""

    def __init__(self) -> None:
        self.here: dict[str, Image] = {}
        self.is_away = False
        self.hangs = asyncio.Event()

    async def find(self, reference: str) -> Image | None:
        return self.here.get(reference)

    async def pull(self, reference: str, credentials: Credentials | None) -> Image:
        if self.is_away:
            raise Unreachable("no route to host", self.here.get(reference))
        if reference == PRIVATE and (credentials is None or credentials.password != "right"):
            raise PullFailed("pull access denied")
        self.here[reference] = Image(f"sha256:{reference}", tags=(reference,))
        if credentials is not None and credentials.username == "hangs":
            self.hangs.set()
            await asyncio.Event().wait()
        return self.here[reference]

    async def list(self) -> list[Image]:
        return list(self.here.values())

    async def remove(self, image_id: str) -> None:
        raise AssertionError

    async def in_use(self) -> set[str]:
        return set()


def secret(user: str, password: str = "right", name: str = "pull", uid: str = "") -> dict[str, Any]:
    auth = base64.b64encode(f"{user}:{password}".encode()).decode()
    data = base64.b64encode(json.dumps({"auths": {"r.example.com": {"auth": auth}}}).encode())
    metadata = {"namespace": user, "name": name, "uid": uid or f"{user}/{name}"}
    kind = "kubernetes.io/dockerconfigjson"
    return {"type": kind, "metadata": metadata, "data": {".dockerconfigjson": data.decode()}}


class Node:
    def __init__(self, folder: Path, registry: Registry, name: str = "node-0", **policy: Any):
        records = PullRecords(str(folder), name, Clock())
        self.registry = registry
        self.access = ImageAccess(registry, records, Verification(**policy))

    async def pull(self, image: str, *secrets: dict[str, Any]) -> Image:
        return await self.access.pull(image, _given(secrets))

    async def may_use(self, image: str, *secrets: dict[str, Any]) -> bool:
        return await self.access.may_use(image, self.registry.here[image], _given(secrets))


def _given(secrets: Sequence[dict[str, Any]]) -> Any:
    async def give() -> Sequence[dict[str, Any]]:
        return secrets

    return give


def test_a_private_image_requires_credentials_that_the_registry_accepted(
    tmp_path: Path,
) -> None:
    async def run() -> None:
        node = Node(tmp_path, Registry())
        await node.pull(PRIVATE, secret("alice"))
        assert await node.may_use(PRIVATE, secret("alice"))
        assert not await node.may_use(PRIVATE)
        assert not await node.may_use(PRIVATE, secret("alice", "wrong", uid="of another cluster"))
        assert not await node.may_use(PRIVATE, secret("bob")), "until the registry was asked"
        await node.pull(PRIVATE, secret("bob"))
        assert await node.may_use(PRIVATE, secret("bob"))
        assert await node.may_use(PRIVATE, secret("alice"))

    asyncio.run(run())


def test_equal_credentials_in_another_secret_and_a_rotated_secret_are_accepted(
    tmp_path: Path,
) -> None:
    async def run() -> None:
        node = Node(tmp_path, Registry())
        await node.pull(PRIVATE, secret("alice"))
        assert await node.may_use(PRIVATE, secret("alice", name="copy"))
        assert await node.may_use(PRIVATE, secret("alice", "renewed", name="copy"))
        assert await node.may_use(PRIVATE, secret("alice", "renewed", name="third"))

    asyncio.run(run())


def test_a_public_image_is_available_to_all_pods(tmp_path: Path) -> None:
    async def run() -> None:
        node = Node(tmp_path, Registry())
        await node.pull(PUBLIC, secret("alice"))
        assert not await node.may_use(PUBLIC)
        await node.pull(PUBLIC)
        assert await node.may_use(PUBLIC)
        assert await node.may_use(PUBLIC, secret("bob", "wrong"))

    asyncio.run(run())


def test_pull_records_survive_restarts_and_apply_to_nodes_that_share_images(
    tmp_path: Path,
) -> None:
    async def run() -> None:
        registry = Registry()
        await Node(tmp_path, registry).pull(PRIVATE, secret("alice"))
        for name in ("node-0", "node-1"):
            node = Node(tmp_path, registry, name)
            assert await node.may_use(PRIVATE, secret("alice"))
            assert not await node.may_use(PRIVATE)

    asyncio.run(run())


def test_access_is_by_repository_name_and_not_by_tag_or_content(tmp_path: Path) -> None:
    async def run() -> None:
        registry, other = Registry(), "r.example.com/stolen:1"
        node = Node(tmp_path, registry)
        image = await node.pull(PRIVATE, secret("alice"))
        registry.here["r.example.com/team/app:2"] = registry.here[other] = image
        assert await node.may_use("r.example.com/team/app:2", secret("alice"))
        assert not await node.may_use(other, secret("alice"))

    asyncio.run(run())


def test_an_image_whose_pull_was_interrupted_is_not_yet_usable(tmp_path: Path) -> None:
    async def run() -> None:
        registry = Registry()
        pull = asyncio.create_task(Node(tmp_path, registry).pull(PRIVATE, secret("hangs")))
        await registry.hangs.wait()
        assert not await Node(tmp_path, registry, "node-1").may_use(PRIVATE)
        pull.cancel()
        await asyncio.gather(pull, return_exceptions=True)
        node = Node(tmp_path, registry)
        assert not await node.may_use(PRIVATE)
        with pytest.raises(PullFailed, match="denied"):
            await node.pull(PRIVATE)
        assert not await node.may_use(PRIVATE)

    asyncio.run(run())


def test_only_authorized_pods_use_an_image_while_the_registry_is_down(
    tmp_path: Path,
) -> None:
    async def run() -> None:
        registry = Registry()
        node = Node(tmp_path, registry)
        image = await node.pull(PRIVATE, secret("alice"))
        registry.is_away = True
        with pytest.raises(Unreachable) as told:
            await node.pull(PRIVATE, secret("alice"))
        assert told.value.instead == image
        with pytest.raises(Unreachable) as told:
            await node.pull(PRIVATE)
        assert told.value.instead is None

    asyncio.run(run())


@pytest.mark.parametrize(
    ("policy", "preloaded", "pulled"),
    [
        ({"policy": "NeverVerify"}, True, True),
        ({}, True, False),
        ({"policy": "AlwaysVerify"}, False, False),
        ({"policy": "NeverVerifyAllowlistedImages"}, False, False),
        ({"policy": "NeverVerifyAllowlistedImages", "allowlist": ["a.io/old"]}, True, False),
        ({"policy": "NeverVerifyAllowlistedImages", "allowlist": ["r.example.com/*"]}, False, True),
    ],
)
def test_the_policy_selects_which_images_need_credentials(
    tmp_path: Path, policy: dict[str, Any], preloaded: bool, pulled: bool
) -> None:
    async def run() -> None:
        registry = Registry()
        node = Node(tmp_path, registry, **policy)
        registry.here["a.io/old:1"] = Image("sha256:old")
        await node.pull(PRIVATE, secret("alice"))
        assert (await node.may_use("a.io/old:1"), await node.may_use(PRIVATE)) == (
            preloaded,
            pulled,
        )

    asyncio.run(run())


def test_a_loaded_image_is_available_to_all_pods_even_if_pulled_before(tmp_path: Path) -> None:
    async def run() -> None:
        registry = Registry()
        node = Node(tmp_path, registry)
        pulled = await node.pull(PRIVATE, secret("alice"))
        registry.here[PRIVATE] = Image(pulled.id, loaded=True)
        assert await node.may_use(PRIVATE)

    asyncio.run(run())


@pytest.mark.parametrize("pattern", ["", "/*", "a*/b", "app:1", " app", "A B"])
def test_invalid_image_patterns_are_rejected(pattern: str) -> None:
    with pytest.raises(ValueError, match=r"name|tag"):
        Verification("NeverVerifyAllowlistedImages", [pattern])


def test_a_corrupt_record_forces_a_new_verification(tmp_path: Path) -> None:
    async def run() -> None:
        node = Node(tmp_path, Registry())
        await node.pull(PRIVATE, secret("alice"))
        (record,) = (tmp_path / "pulled").iterdir()
        record.write_text("{")
        assert not await node.may_use(PRIVATE, secret("alice"))
        await node.pull(PRIVATE, secret("alice"))
        assert await node.may_use(PRIVATE, secret("alice"))

    asyncio.run(run())


def test_records_of_removed_images_are_deleted(tmp_path: Path) -> None:
    async def run() -> None:
        node = Node(tmp_path, Registry())
        image = await node.pull(PRIVATE, secret("alice"))
        gone = await node.pull(PUBLIC)
        node.access.records.keep_only([image.id], 0)
        assert node.access.records.get(gone.id) is not None, "it came after the list was made"
        for path in (tmp_path / "pulled").iterdir():
            os.utime(path, (1, 1))
        node.access.records.keep_only([image.id], 2)
        assert node.access.records.get(gone.id) is None
        assert node.access.records.get(image.id) is not None
        assert list((tmp_path / "pulling").iterdir()) == []

    asyncio.run(run())


def test_by_default_only_pulled_images_are_verified() -> None:
    assert Verification().policy == DEFAULT == "NeverVerifyPreloadedImages"
