"""Pulls with the credentials that `docker login` has saved on the host."""

from __future__ import annotations

import asyncio
import base64
import json
from pathlib import Path
from typing import Any

import pytest

from actors.seams import SystemClock
from cluster.engine.interface.images import Credentials, Image, PullFailed
from cluster.kubelet.images import access


class Registry:
    """An image service that accepts one user, where "" is the anonymous user."""

    def __init__(self, accepted: str) -> None:
        self._accepted = accepted
        self.users: list[str] = []

    async def pull(self, _reference: str, credentials: Credentials | None) -> Image:
        self.users.append(credentials.username if credentials else "")
        if self.users[-1] != self._accepted:
            raise PullFailed("denied")
        return Image("sha256:1")


HUB = "https://index.docker.io/v1/"
LOGIN = json.dumps({"auths": {HUB: {"auth": base64.b64encode(b"me:pass:word").decode()}}})


@pytest.mark.parametrize(
    ("config", "image", "users"),
    [
        pytest.param(LOGIN, "me/app", ["me"], id="login"),
        pytest.param(f"\ufeff{LOGIN}\r\n", "me/app", ["me"], id="byte order mark"),
        pytest.param(LOGIN, "nginx", ["me", ""], id="expired login"),
        pytest.param(LOGIN, "registry.test/app", [""], id="other registry"),
        pytest.param(
            json.dumps({"auths": {HUB: {}}, "credsStore": "pass"}), "a", [""], id="helper"
        ),
        pytest.param(LOGIN[:20], "nginx", [""], id="damaged"),
        pytest.param("[]", "nginx", [""], id="not an object"),
    ],
)
def test_the_hosts_login_is_tried_for_its_registry(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, config: str, image: str, users: list[str]
) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.delenv("DOCKER_CONFIG", raising=False)
    (tmp_path / ".docker").mkdir()
    (tmp_path / ".docker" / "config.json").write_bytes(config.encode())
    node = {"data_dir": str(tmp_path), "node_name": "n", "image_store": "", "image_credentials": {}}
    registry: Any = Registry(accepted=users[-1])
    images = access.from_config(node, registry, "process", SystemClock())
    asyncio.run(images.pull(image, lambda: asyncio.sleep(0, [])))
    assert registry.users == users
