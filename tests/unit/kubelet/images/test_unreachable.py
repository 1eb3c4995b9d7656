"""Pulls from an unreachable registry, and pulls through proxies."""

from __future__ import annotations

import asyncio
import os
import socket
import socketserver
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest
from registries import OwnRegistry, docker_registry, own_registry

from actors.seams import SystemClock, SystemNetwork, system_seams
from cluster.engine.images import packing, proxies, pulling, settings
from cluster.engine.images.local import LocalImages
from cluster.engine.images.store import ImageStore
from cluster.engine.interface.images import (
    HOST_IMAGE,
    Credentials,
    Image,
    PullFailed,
    Unreachable,
)
from cluster.kubelet.containers.backoff import Limits
from cluster.kubelet.images.access import ImageAccess
from cluster.kubelet.images.manager import ImageManager, ImageNotReady, Request
from cluster.kubelet.images.pull_records import PullRecords
from cluster.kubelet.images.verification import Verification
from cluster.machinery.image_names import HOST_NAME
from cluster.pki import Authority

NOBODY = "http://127.0.0.1:9"
UNCONFIGURED = "127.0.0.1:9/python:3"


def images_at(
    store: ImageStore, server: str, host_files: str = "offline", **seams: Any
) -> LocalImages:
    """Redirect docker.io to `server`, so that the real registry is never contacted."""
    registries = settings.parse({"docker.io": {"server": server}})
    return LocalImages(store, registries, replace(system_seams(), **seams), host_files)


@pytest.fixture
def own(made: Any, tmp_path: Path) -> Iterator[OwnRegistry]:
    with own_registry(made.layout(tmp_path / "layout", "x:1", made.tar_of(("a", b"1")))) as found:
        yield found


async def unreachable(images: LocalImages, name: str) -> Unreachable:
    with pytest.raises(Unreachable) as found:
        await images.pull(name, None)
    return found.value


def fallback(store: ImageStore, name: str, host_files: str = "offline") -> Image | None:
    """Return what a newly started node runs instead of an image that it cannot pull."""
    images = images_at(ImageStore(store.folder), NOBODY, host_files)
    return asyncio.run(unreachable(images, name)).instead


def test_a_cluster_that_has_never_reached_a_registry_uses_host_files(store: ImageStore) -> None:
    assert fallback(store, UNCONFIGURED) == HOST_IMAGE
    assert fallback(store, UNCONFIGURED, "never") is None


@pytest.mark.parametrize("host_files", ["never", "offline", "always"])
def test_host_files_never_replace_a_configured_registry(store: ImageStore, host_files: str) -> None:
    error = asyncio.run(unreachable(images_at(store, NOBODY, host_files), "python:3"))
    assert "docker.io cannot be reached: 127.0.0.1:9: connection refused" in str(error)
    assert error.instead is None


def test_host_files_never_replace_an_image_that_has_credentials(store: ImageStore) -> None:
    with pytest.raises(Unreachable) as failure:
        asyncio.run(images_at(store, NOBODY).pull(UNCONFIGURED, Credentials("me", "secret")))
    assert failure.value.instead is None


def test_any_response_of_any_registry_rules_out_host_files(
    store: ImageStore, own: OwnRegistry
) -> None:
    own.top = "sha256:none"
    with pytest.raises(PullFailed, match="not found"):
        asyncio.run(images_at(store, f"http://{own.address}").pull("app", None))
    assert fallback(store, UNCONFIGURED) is None


def test_a_pull_by_an_earlier_release_rules_out_host_files(store: ImageStore) -> None:
    records = PullRecords(os.path.join(store.folder, "pulls", "process"), "n", Clock())
    records.begin("failed:1")
    assert fallback(store, UNCONFIGURED) == HOST_IMAGE
    records.put("sha256:collected", {})
    records.keep_only([], before_s=float("inf"))
    assert fallback(store, UNCONFIGURED) is None


def test_a_cached_image_is_preferred_to_host_files(store: ImageStore, own: OwnRegistry) -> None:
    async def run() -> None:
        found = await images_at(store, f"http://{own.address}").pull("app", None)
        assert (await unreachable(images_at(store, NOBODY), "app")).instead == found

    asyncio.run(run())


def test_a_registry_that_returns_an_error_counts_as_reachable(
    store: ImageStore, own: OwnRegistry
) -> None:
    async def run() -> None:
        images = images_at(store, f"http://{own.address}")
        for token, why in (("t0ken", "denied"), ("", "not found")):
            own.token, own.top = token, "sha256:none"
            with pytest.raises(PullFailed, match=why) as found:
                await images.pull("app", None)
            assert not isinstance(found.value, Unreachable)

    asyncio.run(run())


class Clock(SystemClock):
    passed_s = 0.0

    def now(self) -> float:
        return super().now() + self.passed_s


class Cable(SystemNetwork):
    """A network that can be disconnected."""

    is_out, tries = False, 0

    async def connect(self, *where: Any, **how: Any) -> Any:
        self.tries += 1
        if self.is_out:
            raise OSError("no route to host")
        return await super().connect(*where, **how)


def test_an_unreachable_registry_is_retried_only_after_a_delay(
    store: ImageStore, own: OwnRegistry
) -> None:
    async def run() -> None:
        clock, cable = Clock(), Cable()
        images = images_at(store, f"http://{own.address}", clock=clock, network=cable)
        cable.is_out = True
        await unreachable(images, "app")
        cable.is_out = False
        assert "no route to host" in str(await unreachable(images, "other"))
        assert cable.tries == 1
        clock.passed_s = pulling.UNREACHABLE_S
        assert (await images.pull("app", None)).tags == ("docker.io/library/app:latest",)

    asyncio.run(run())


class Container:
    """A container that needs an image, on a node that cannot reach the registry."""

    def __init__(self, store: ImageStore, host_files: str, **container: Any) -> None:
        records = PullRecords(os.path.join(store.folder, "pulls"), "n", Clock())
        access = ImageAccess(images_at(store, NOBODY, host_files), records, Verification())
        self.manager = ImageManager(access, Clock(), Limits(10, 300))
        self.pod = {"metadata": {"uid": "u"}, "spec": {}}
        self.container = {"name": "c", "image": UNCONFIGURED, **container}
        self.events: list[str] = []

    async def image(self) -> Image:
        ended = asyncio.Event()

        async def secrets(names: Any) -> dict[Any, Any]:
            return {}

        async def ask() -> Image:
            request = Request.of(self.pod, self.container, 0, secrets, ended.set)
            return await self.manager.ensure(request, lambda *e: self.events.append(" ".join(e)))

        with pytest.raises(ImageNotReady, match=r"^$"):
            await ask()
        await ended.wait()
        return await ask()


def test_a_container_with_a_command_runs_on_host_files_with_a_warning(store: ImageStore) -> None:
    async def run() -> None:
        container = Container(store, "offline", command=["sleep", "1"])
        assert await container.image() == HOST_IMAGE
        (warning,) = [each for each in container.events if each.startswith("Warning")]
        assert warning.startswith(f'Warning RegistryUnreachable Instead of image "{UNCONFIGURED}"')
        for what in ("raykube images load", "--registries", "--host-files never"):
            assert what in warning

    asyncio.run(run())


@pytest.mark.parametrize(
    ("host_files", "container"), [("offline", {}), ("never", {"command": ["sleep", "1"]})]
)
def test_a_container_that_needs_its_image_reports_a_remedy(
    store: ImageStore, host_files: str, container: dict[str, Any]
) -> None:
    async def run() -> None:
        waiting = Container(store, host_files, **container)
        with pytest.raises(ImageNotReady, match="raykube images load") as found:
            await waiting.image()
        assert found.value.reason == "ErrImagePull"
        assert any("Failed to pull image" in event for event in waiting.events)

    asyncio.run(run())


def test_the_host_files_setting_selects_which_images_use_host_files(store: ImageStore) -> None:
    async def found(host_files: str, name: str) -> Any:
        return await images_at(store, NOBODY, host_files).find(name)

    async def run() -> None:
        assert await found("always", "quay.io/app:1") == HOST_IMAGE
        assert await found("always", "app:1") is None, "its registry is named"
        assert await found("offline", "quay.io/app:1") is None
        assert await found("offline", HOST_NAME) == HOST_IMAGE
        with pytest.raises(ValueError, match="never, offline, always"):
            await found("sometimes", "app:1")

    asyncio.run(run())


@pytest.mark.parametrize(
    ("environment", "host", "proxy"),
    [
        ({"https": "http://p:3128"}, "docker.io", "proxy p:3128"),
        ({"https": "p:3128"}, "docker.io", "proxy p:3128"),
        ({"http": "http://p:3128"}, "docker.io", None),
        ({"https": "http://p", "no": "example.com, .docker.io"}, "registry.docker.io", None),
        ({"https": "http://p", "no": "10.0.0.0/8"}, "10.1.2.3", None),
        ({"https": "http://p", "no": "10.0.0.0/8"}, "11.1.2.3", "proxy p:80"),
        ({"https": "http://p", "no": "*.corp.test"}, "a.corp.test", None),
        ({"https": "http://p", "no": "*.corp.test"}, "acorp.test", "proxy p:80"),
        ({"https": "http://p", "no": "b.test a.test:443"}, "a.test", None),
        ({"https": "http://p", "no": "a.test:5000"}, "a.test", "proxy p:80"),
        ({"https": "http://p", "no": "10.1.2.3:443"}, "10.1.2.3", None),
        ({"https": "http://p", "no": "[fd00::1]:443"}, "fd00::1", None),
        ({"https": "http://p", "no": "fd00::1"}, "fd00::1", None),
        ({"https": "http://p"}, "127.0.0.1", None),
        ({"https": "http://p"}, "localhost", None),
    ],
)
def test_the_proxy_is_chosen_from_the_environment(
    environment: Mapping[str, str], host: str, proxy: str | None
) -> None:
    found = proxies.choose(environment, host, 443, tls=True)
    assert (str(found) if found else None) == proxy


def test_plain_http_goes_through_a_proxy(store: ImageStore, own: OwnRegistry) -> None:
    """The test's proxy responds itself, as if it had contacted the registry."""

    async def run() -> None:
        known = {"registry.test:5000": {"plain_http": True}}
        way = {"http": f"http://me:secret@{own.address}"}
        images = LocalImages(store, settings.parse(known, way), system_seams())
        await images.pull("registry.test:5000/app:1", None)
        assert {path.partition("/v2/")[0] for path, _ in own.seen} == {"http://registry.test:5000"}
        assert {headers["proxy-authorization"] for _, headers in own.seen} == {"Basic bWU6c2VjcmV0"}

    asyncio.run(run())


class _Tunnel(socketserver.StreamRequestHandler):
    """An HTTP proxy that sends every host name to one server."""

    def handle(self) -> None:
        line = self.rfile.readline().decode()
        while self.rfile.readline().strip():
            pass
        self.server.asked.append(line.split()[:2])  # type: ignore[attr-defined]
        to = self.server.to  # type: ignore[attr-defined]
        if not to:
            self.wfile.write(b"HTTP/1.1 403 No\r\ncontent-length: 0\r\n\r\n")
            return
        host, _, port = to.partition(":")
        with socket.create_connection((host, int(port))) as there:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            back = threading.Thread(target=_copy, args=(there, self.connection))
            back.start()
            _copy(self.connection, there)
            back.join()


def _copy(source: socket.socket, target: socket.socket) -> None:
    try:
        while data := source.recv(65536):
            target.sendall(data)
        target.shutdown(socket.SHUT_WR)
    except OSError:
        target.close()


@contextmanager
def tunnel(to: str) -> Iterator[Any]:
    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), _Tunnel) as server:
        server.daemon_threads = True
        server.to, server.asked = to, []  # type: ignore[attr-defined]
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield server
        server.shutdown()


def through(store: ImageStore, proxy: Any, **settings_of: Any) -> LocalImages:
    way = {"https": f"http://127.0.0.1:{proxy.server_address[1]}"}
    known = settings.parse({"registry.test": settings_of}, way)
    return LocalImages(store, known, system_seams(), "offline")


@pytest.mark.needs("docker-registry")
def test_tls_is_tunnelled_through_a_proxy(
    made: Any, store: ImageStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    authority = Authority.create("registry-ca")
    pair = authority.issue("registry", names=["registry.test", "127.0.0.1"])
    files = {"ca": authority.pair.certificate, "cert": pair.certificate, "key": pair.key}
    tls = {name: tmp_path / f"registry.{name}" for name in files}
    for name, data in files.items():
        tls[name].write_bytes(data)
    layout = made.layout(tmp_path / "layout", "x:1", made.tar_of(("a", b"1" * 300_000)))
    with (
        docker_registry(tmp_path / "registry", tls=tls) as registry,
        tunnel(registry.address) as proxy,
    ):
        registry.push(layout, "app", "1")
        images = through(store, proxy, ca=str(tls["ca"]))
        found = asyncio.run(images.pull("registry.test/app:1", None))
        assert found.tags == ("registry.test/app:1",)
        assert ["CONNECT", "registry.test:443"] in proxy.asked

        # The host's CAs stay trusted when the registry has a CA of its own.
        monkeypatch.setenv("SSL_CERT_FILE", str(tls["ca"]))
        (other := tmp_path / "other.ca").write_bytes(Authority.create("other").pair.certificate)
        asyncio.run(through(store, proxy, ca=str(other)).pull("registry.test/app:1", None))


def test_a_refusal_by_the_proxy_does_not_select_the_hosts_files(store: ImageStore) -> None:
    with tunnel("") as proxy, pytest.raises(PullFailed, match="403 Forbidden for") as failure:
        asyncio.run(through(store, proxy).pull("registry.test/app:1", None))
    assert not isinstance(failure.value, Unreachable)


def test_a_registry_whose_token_server_is_down_has_still_responded(
    store: ImageStore, own: OwnRegistry
) -> None:
    images = LocalImages(store, settings.parse({"*": {"plain_http": True}}), system_seams())
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        name, own.token = f"{own.address}/app:1", "needed"
        own.address = f"127.0.0.1:{closed.getsockname()[1]}"
        with pytest.raises(PullFailed, match=own.address) as failure:
            asyncio.run(images.pull(name, None))
    assert not isinstance(failure.value, Unreachable)


@pytest.mark.parametrize("is_reachable", [False, True])
@pytest.mark.parametrize(
    ("name", "suggested"),
    [
        ("py:1", "localhost/py:1"),
        ("bean", "bean:1"),
        ("baen:1", "bean:1"),
        ("team/bean:2", "bean:1"),
        ("redis:1", ""),
    ],
)
def test_a_failed_pull_suggests_a_similar_loaded_image(
    store: ImageStore, made: Any, tmp_path: Path, name: str, suggested: str, is_reachable: bool
) -> None:
    for number, loaded in enumerate(["localhost/py:1", "bean:1"]):
        layout = made.layout(tmp_path / str(number), loaded, made.tar_of(("a", b"1")))
        for manifest, names in packing.read(store, str(layout), "amd64", None):
            store.name(manifest, names, loaded=True)
    with own_registry(made.layout(tmp_path / "x", "x:1", made.tar_of(("a", b"1")))) as registry:
        registry.top = "sha256:none"  # The registry has no such image.
        images = images_at(store, f"http://{registry.address}" if is_reachable else NOBODY)
        with pytest.raises(PullFailed) as failure:
            asyncio.run(images.pull(name, None))
    suggestion = str(failure.value).partition(" (did you mean the cluster's image ")[2]
    assert suggestion.removesuffix("?)") == suggested
