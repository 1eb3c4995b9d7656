"""Credential provider plugins for registries, and the requests that they receive."""

from __future__ import annotations

import asyncio
import json
import os
from pathlib import Path
from typing import Any

import pytest

from cluster.engine.interface.images import Credentials, Image, PullFailed
from cluster.kubelet.images import provider_config
from cluster.kubelet.images.access import ImageAccess
from cluster.kubelet.images.providers import CredentialProviders
from cluster.kubelet.images.pull_records import PullRecords
from cluster.kubelet.images.verification import PullAccount, Verification
from cluster.machinery.image_names import parse

IMAGE = "1234.dkr.ecr.eu-west-1.amazonaws.com/team/app:1"
TOKEN = "token of a for cloud"
PROGRAM = """#!/bin/sh
cat >> {folder}/asked; echo >> {folder}/asked
echo '{answer}'
exit {code}
"""


class Clock:
    now_s = 0.0

    def now(self) -> float:
        return self.now_s

    def wall(self) -> float:
        return self.now_s


class Accounts:
    """Fake service accounts that all have the same annotations."""

    def __init__(self) -> None:
        self.notes = {"role": "reader"}

    async def get(self, _resource: str, name: str, _namespace: str) -> Any:
        return {"metadata": {"name": name, "uid": f"uid of {name}", "annotations": self.notes}}


class Tokens:
    async def get(self, pod: dict[str, Any], wanted: str) -> Any:
        account, audience = pod["spec"]["serviceAccountName"], wanted.partition(" ")[2]
        return {"status": {"token": f"token of {account} for {audience}"}}


def pod(account: str) -> dict[str, Any]:
    return {
        "metadata": {"namespace": "ns", "uid": account},
        "spec": {"serviceAccountName": account},
    }


class Cloud:
    """A provider named `cloud` in its own directory."""

    def __init__(self, folder: Path, code: int = 0, answer: Any = None, **more: Any) -> None:
        self.folder, self.clock, self.accounts = folder, Clock(), Accounts()
        self.answer = {
            "apiVersion": "credentialprovider.kubelet.k8s.io/v1",
            "kind": "CredentialProviderResponse",
            "cacheKeyType": "Registry",
            "auth": {"*.dkr.ecr.*.amazonaws.com": {"username": "AWS", "password": "right"}},
        } | (answer or {})
        program = folder / "cloud"
        text = json.dumps(self.answer)
        program.write_text(PROGRAM.format(folder=folder, answer=text, code=code))
        program.chmod(0o755)
        given = provider_config.parse(config(**more))
        client: Any = self.accounts
        tokens: Any = Tokens()
        self.providers = CredentialProviders(given, str(folder), self.clock, client, tokens)

    def find(self, image: str = IMAGE, account: str = "a") -> list[str]:
        found = asyncio.run(self.providers.find(parse(image), pod(account)))
        return [f"{each.username}:{each.password}" for each, _ in found]

    @property
    def asked(self) -> list[Any]:
        path = self.folder / "asked"
        return [json.loads(line) for line in path.read_text().splitlines()] if path.exists() else []


def config(**more: Any) -> dict[str, Any]:
    provider = {
        "name": "cloud",
        "matchImages": ["*.dkr.ecr.*.amazonaws.com"],
        "defaultCacheDuration": "10m",
        "apiVersion": "credentialprovider.kubelet.k8s.io/v1",
    }
    head = {"apiVersion": "kubelet.config.k8s.io/v1", "kind": "CredentialProviderConfig"}
    return head | {"providers": [provider | more]}


def token(**more: Any) -> dict[str, Any]:
    wish = {"serviceAccountTokenAudience": "cloud", "cacheType": "ServiceAccount"}
    return {"tokenAttributes": wish | {"requireServiceAccount": True} | more}


def test_a_provider_is_called_for_its_images_and_again_after_cache_expiry(
    tmp_path: Path,
) -> None:
    cloud = Cloud(tmp_path)
    assert cloud.find("busybox") == []
    assert cloud.asked == []
    assert cloud.find() == ["AWS:right"]
    assert cloud.find(IMAGE.replace("app", "other")) == ["AWS:right"]
    assert [each["image"] for each in cloud.asked] == [IMAGE.removesuffix(":1")]
    cloud.clock.now_s = 601
    assert cloud.find() == ["AWS:right"]
    assert len(cloud.asked) == 2


def test_a_provider_receives_the_service_account_data_that_it_requests(tmp_path: Path) -> None:
    keys = {"requiredServiceAccountAnnotationKeys": ["role"]}
    cloud = Cloud(tmp_path, **token(**keys, optionalServiceAccountAnnotationKeys=["zone"]))
    assert cloud.find() == ["AWS:right"]
    assert cloud.find(account="a") == ["AWS:right"]
    (asked,) = cloud.asked
    assert asked["serviceAccountToken"] == TOKEN
    assert asked["serviceAccountAnnotations"] == {"role": "reader"}
    cloud.find(account="b")
    assert len(cloud.asked) == 2, "another account gets an answer of its own"
    cloud.accounts.notes = {}
    assert cloud.find(account="c") == []
    assert len(cloud.asked) == 2, "this one has not opted in"


@pytest.mark.parametrize(
    "broken",
    [{"code": 1}, {"answer": {"cacheKeyType": "Some"}}, {"answer": {"apiVersion": "v0"}},
     token() | {"answer": {"auth": {"*.dkr.ecr.*.amazonaws.com": {"password": TOKEN}}}}],
)  # fmt: skip
def test_a_failing_provider_gives_no_credentials(tmp_path: Path, broken: dict[str, Any]) -> None:
    assert Cloud(tmp_path, **broken).find() == []


def test_a_missing_provider_is_logged(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    cloud = Cloud(tmp_path)
    os.unlink(tmp_path / "cloud")
    assert cloud.find() == []
    assert "credential provider cloud" in caplog.text


class Registry:
    def __init__(self) -> None:
        self.here: dict[str, Image] = {}

    async def find(self, reference: str) -> Image | None:
        return self.here.get(reference)

    async def pull(self, reference: str, credentials: Credentials | None) -> Image:
        if credentials is None or credentials.password != "right":
            raise PullFailed("denied")
        self.here[reference] = Image("sha256:1")
        return self.here[reference]

    def __getattr__(self, name: str) -> Any:
        raise AssertionError(name)


async def no_secrets() -> list[Any]:
    return []


def test_an_image_pulled_by_a_service_account_is_usable_by_its_pods(tmp_path: Path) -> None:
    cloud = Cloud(tmp_path, **token())
    records = PullRecords(str(tmp_path / "records"), "node-0", cloud.clock)
    registry: Any = Registry()
    access = ImageAccess(registry, records, Verification(), cloud.providers)

    async def run() -> None:
        image = await access.pull(IMAGE, no_secrets, pod("a"))
        assert await access.may_use(IMAGE, image, no_secrets, pod("a"))
        assert not await access.may_use(IMAGE, image, no_secrets, pod("b"))
        assert not await access.may_use(IMAGE, image, no_secrets)
        known = records.get(image.id) or {}
        assert [each.accounts for each in known.values()] == [(PullAccount("ns", "a", "uid of a"),)]

    asyncio.run(run())


@pytest.mark.parametrize(
    ("more", "why"),
    [
        ({"name": "../sh"}, "not a valid program name"),
        ({"apiVersion": "v1alpha1"}, "only the apiVersion"),
        ({"matchImages": []}, "must have a pattern"),
        (token(cacheType="Never"), "ServiceAccount or Token"),
        ({"tokenAttributes": {"cacheType": "Token"}}, "serviceAccountTokenAudience"),
    ],
)
def test_an_invalid_configuration_is_rejected(more: dict[str, Any], why: str) -> None:
    with pytest.raises(ValueError, match=why):
        provider_config.parse(config(**more))
