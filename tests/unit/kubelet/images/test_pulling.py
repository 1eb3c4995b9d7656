"""Pulls from a real registry and from one that misbehaves."""

from __future__ import annotations

import asyncio
import base64
import json
import os
import tarfile
from pathlib import Path
from typing import Any
from urllib.parse import quote

import pytest
from registries import (
    PASSWORD,
    USER,
    OwnRegistry,
    docker_registry,
    own_registry,
)

from actors.seams import system_seams
from cluster.engine.images import documents, settings
from cluster.engine.images.layers import Bounds
from cluster.engine.images.local import LocalImages
from cluster.engine.images.registry import RETRIES, retry_delay_s
from cluster.engine.images.roots import Roots
from cluster.engine.images.store import ImageStore
from cluster.engine.interface.images import Credentials, Image, PullFailed
from cluster.kubelet.images import credentials
from cluster.machinery.image_names import parse
from cluster.pki import Authority

KNOWN = Credentials(USER, PASSWORD)


def images_at(store: ImageStore, **registries: Any) -> LocalImages:
    return LocalImages(store, settings.parse(registries), system_seams())


def pull(
    store: ImageStore, name: str, known: Credentials | None = None, **registries: Any
) -> Image:
    async def run() -> Image:
        images = images_at(store, **registries)
        found = await images.pull(name, known)
        assert await images.find(name) == found
        prepared = await images.prepare(name)
        assert prepared is not None
        os.close(prepared.lock)
        assert (Path(prepared.layers[0]) / "a").read_bytes() == b"1" * 300_000
        return found

    return asyncio.run(run())


def failure(
    store: ImageStore, name: str, known: Credentials | None = None, **registries: Any
) -> str:
    with pytest.raises(PullFailed) as found:
        pull(store, name, known, **registries)
    assert not [entry for entry in store.images() if entry.is_named(parse(name))]
    return str(found.value)


@pytest.fixture
def layout(made: Any, tmp_path: Path) -> Path:
    folder: Path = made.layout(tmp_path / "layout", "x:1", made.tar_of(("a", b"1" * 300_000)))
    return folder


@pytest.mark.needs("docker-registry")
def test_by_tag_and_by_digest_from_debians_registry(
    layout: Path, store: ImageStore, tmp_path: Path
) -> None:
    with docker_registry(tmp_path / "registry") as registry:
        digest = registry.push(layout, "team/app", "v1")
        plain = {registry.address: {"plain_http": True}}
        found = pull(store, f"{registry.address}/team/app:v1", **plain)
        assert found.reference == f"{registry.address}/team/app@{digest}"
        again = pull(store, f"{registry.address}/team/app@{digest}", **plain)
        assert again.id == found.id
        text = failure(store, f"{registry.address}/team/app:v2", **plain)
        assert "not found" in text
        wrong = "sha256:" + "0" * 64
        assert "not found" in failure(store, f"{registry.address}/team/app@{wrong}", **plain)
        mirrored = {"docker.io": {"mirrors": ["http://127.0.0.1:9", f"http://{registry.address}"]}}
        assert pull(store, "docker.io/team/app:v1", **mirrored).id == found.id


@pytest.mark.needs("docker-registry")
def test_tls_and_passwords_at_debians_registry(
    layout: Path, store: ImageStore, tmp_path: Path
) -> None:
    authority = Authority.create("registry-ca")
    pair = authority.issue("registry", names=["127.0.0.1"])
    files = {"ca": authority.pair.certificate, "cert": pair.certificate, "key": pair.key}
    tls = {name: tmp_path / f"registry.{name}" for name in files}
    for name, data in files.items():
        tls[name].write_bytes(data)
    with docker_registry(tmp_path / "registry", password=True, tls=tls) as registry:
        registry.push(layout, "app", "1")
        name = f"{registry.address}/app:1"
        trusted = {registry.address: {"ca": str(tls["ca"])}}
        assert "certificate" in failure(store, name, KNOWN, **{registry.address: {}})
        assert "authoriz" in failure(store, name, **trusted)
        assert "denied" in failure(store, name, Credentials(USER, "wrong"), **trusted)
        pull(store, name, KNOWN, **{registry.address: {"insecure": True}})
        assert pull(store, name, KNOWN, **trusted).tags == (name,)


@pytest.fixture
def own(layout: Path) -> Any:
    with own_registry(layout) as found:
        yield found


def plainly(own: OwnRegistry) -> tuple[str, dict[str, Any]]:
    return f"{own.address}/app:1", {own.address: {"plain_http": True}}


def test_a_token_is_requested_with_the_pull_secret(own: OwnRegistry, store: ImageStore) -> None:
    own.token = "t0ken"
    name, plain = plainly(own)
    assert "denied" in failure(store, name, **plain)
    pull(store, name, KNOWN, **plain)
    sent = [(path, headers.get("authorization", "")) for path, headers in own.seen]
    asked = [path for path, authorization in sent if authorization.startswith("Basic")]
    assert asked
    assert all(path.startswith("/token?") for path in asked), "the password goes nowhere else"
    assert any("scope=repository%3Aapp%3Apull" in path for path in asked)


def test_an_interrupted_download_resumes(own: OwnRegistry, store: ImageStore) -> None:
    own.cut_bytes = 150
    name, plain = plainly(own)
    pull(store, name, **plain)
    ranges = [headers["range"] for _, headers in own.seen if "range" in headers]
    assert "bytes=150-" in ranges


def test_only_interruptions_without_progress_fail_a_pull(
    own: OwnRegistry, store: ImageStore
) -> None:
    own.cut_bytes, own.has_ranges = 20, False
    name, plain = plainly(own)
    assert "connection was lost" in failure(store, name, **plain)
    own.seen.clear()
    own.has_ranges = True
    pull(store, name, **plain)
    ranges = [headers.get("range") for path, headers in own.seen if "/blobs/" in path]
    assert None not in ranges, "the second pull resumes the first"
    assert len(ranges) > 4 * RETRIES


def test_concurrent_and_repeated_pulls_of_a_tag_get_the_manifest_once(
    own: OwnRegistry, store: ImageStore
) -> None:
    name, plain = plainly(own)

    async def run() -> None:
        nodes = [images_at(ImageStore(store.folder), **plain) for _ in range(2)]
        for _ in range(2):
            await asyncio.gather(*(node.pull(name, None) for node in nodes * 5))

    asyncio.run(run())
    pull(store, f"{own.address}/app:other-tag", **plain)
    assert own.manifest_gets == 1
    assert len([path for path, _ in own.seen if "/blobs/" in path]) == 2
    pull(store, f"{own.address}/other-repository:1", **plain)
    assert own.manifest_gets == 2, "a registry must not obtain an image by only naming its digest"


def test_a_registry_without_head_gets_one_request_for_the_manifest(
    own: OwnRegistry, store: ImageStore
) -> None:
    own.has_head = False
    pull(store, f"{own.address}/app:1", **{"*": {}})
    assert own.manifest_gets == 1


def test_a_mirror_gets_its_own_credentials_and_not_the_pods(
    own: OwnRegistry, store: ImageStore
) -> None:
    def through(user: str) -> dict[str, Any]:
        return {
            "*": {"mirrors": [f"http://{user}{own.address}"], "server": f"https://{own.address}"}
        }

    own.token = "token"
    assert "denied" in failure(store, "app:1", KNOWN, **through(""))
    assert "mistaken" not in failure(store, "app:1", **through(f"{USER}:mistaken@"))
    pull(store, "app:1", **through(f"{USER}:{quote(PASSWORD)}@"))
    with pytest.raises(ValueError, match="%2F"):
        settings.check_file(through(f"{USER}:a/b@"))


def test_the_size_limit_is_checked_before_the_download(own: OwnRegistry, store: ImageStore) -> None:
    images = LocalImages(store, settings.parse({}), system_seams(), "never", Bounds(100))
    with pytest.raises(PullFailed, match="more than 100 bytes: raise `imageMaximumSize`"):
        asyncio.run(images.pull(f"{own.address}/app:1", None))
    assert not [path for path, _ in own.seen if "/blobs/" in path]


def test_a_digest_mismatch_is_rejected(own: OwnRegistry, store: ImageStore) -> None:
    name, plain = plainly(own)
    layer = json.loads(own.blobs[own.top])["layers"][0]["digest"]
    good = own.blobs[layer]
    own.wrong[layer] = good[:-1] + bytes([good[-1] ^ 1])
    assert "digest" in failure(store, name, **plain)
    own.wrong[layer] = good + b"more"
    assert "longer than announced" in failure(store, name, **plain)
    own.wrong = {"manifest": json.dumps({"schemaVersion": 1}).encode()}
    assert "schema version 2" in failure(store, name, **plain)
    assert "was received with digest" in failure(store, f"{own.address}/app@{own.top}", **plain)
    own.wrong = {"manifest": b"{" * 5_000_000}
    assert "longer than" in failure(store, name, **plain)
    own.wrong = {}
    pull(store, name, **plain)


def test_redirects_drop_authorization_and_are_limited(
    own: OwnRegistry, store: ImageStore, layout: Path
) -> None:
    name, plain = plainly(own)
    with own_registry(layout) as other:
        own.token, own.redirect = "t0ken", f"http://{other.address}"
        pull(store, name, KNOWN, **plain)
        assert other.seen
        assert not any("authorization" in headers for _, headers in other.seen)
    store.forget(store.images()[0].image_id)
    own.redirect = f"http://{own.address}"
    assert "redirects" in failure(store, name, KNOWN, **plain)
    own.redirect = "file:///etc/passwd?"
    assert "not an http(s) URL" in failure(store, name, KNOWN, **plain)


@pytest.mark.parametrize("bad", ["whiteout", "hard link", "bomb", "other layer"])
def test_an_image_that_cannot_be_unpacked_was_not_pulled(
    bad: str, made: Any, store: ImageStore, tmp_path: Path
) -> None:
    entries = {
        "whiteout": ("d/.wh...", b""),
        "hard link": ("h", {"type": tarfile.LNKTYPE, "linkname": "../../etc/passwd.none"}),
        "bomb": ("zeros", bytes(4 << 20)),
        "other layer": ("a", b"1"),
    }
    layer = made.tar_of(entries[bad])
    folder = made.layout(tmp_path / "layout", "x:1", layer)
    if bad == "other layer":
        folder = made.layout(tmp_path / "other", "x:1", layer, diff_ids=["sha256:" + "0" * 64])
    with own_registry(folder) as own:
        name, plain = plainly(own)

        async def run() -> None:
            images = images_at(store, **plain)
            images.roots = Roots(store, Bounds(size_bytes=1 << 20))
            with pytest.raises(PullFailed, match="failed to unpack image"):
                await images.pull(name, None)
            assert await images.find(name) is None
            assert not [each for each in os.listdir(store.folder + "/roots") if each[0] != "."]
            assert not os.listdir(store.folder + "/layers")

        asyncio.run(run())


def test_unconfigured_registries_are_not_contacted(store: ImageStore) -> None:
    async def run() -> None:
        images = images_at(store, **{"example.com": {}})
        assert (await images.find("busybox")) is not None  # the host's own files
        assert (await images.find("example.com/a:1")) is None
        with pytest.raises(PullFailed, match="not set up"):
            await images.pull("busybox", None)

    asyncio.run(run())


@pytest.mark.parametrize(
    ("value", "what"),
    [([], "mapping"), ({"a": 1}, "settings"), ({"a": {"x": 1}}, "'x'"),
     ({"a": {"mirrors": ["ftp://x"]}}, "mirrors")],
)  # fmt: skip
def test_invalid_settings_are_rejected(value: Any, what: str) -> None:
    with pytest.raises(ValueError, match=what):
        settings.parse(value)


def test_pull_secrets_match_by_host_and_path() -> None:
    def secret(auths: dict[str, Any]) -> dict[str, Any]:
        data = base64.b64encode(json.dumps({"auths": auths}).encode()).decode()
        return {"type": "kubernetes.io/dockerconfigjson", "data": {".dockerconfigjson": data}}

    def auth(name: str) -> dict[str, str]:
        return {"auth": base64.b64encode(f"{name}:p".encode()).decode()}

    secrets = [
        secret({"r.example.com/team": auth("team"), "https://r.example.com/v2/": auth("all")}),
        secret({"*.example.com": auth("any"), "https://index.docker.io/v1/": auth("hub")}),
        {"type": "kubernetes.io/dockerconfigjson", "data": {".dockerconfigjson": "!"}},
        {"type": "Opaque"},
    ]

    def users(image: str) -> list[str]:
        return [each.username for each, _ in credentials.of_secrets(secrets, parse(image))]

    assert users("r.example.com/team/app") == ["all", "team", "any"]
    assert users("r.example.com/teams") == ["all", "any"]
    assert users("a.b.example.com/x") == []
    assert users("busybox") == ["hub"]
    assert users("evil.com/r.example.com") == []


def add_index(own: OwnRegistry, *entries: dict[str, Any]) -> dict[str, Any]:
    data = json.dumps({"mediaType": documents.OCI_INDEX, "manifests": entries}).encode()
    own.top = documents.digest_of(data)
    own.blobs[own.top] = data
    return {"mediaType": documents.OCI_INDEX, "digest": own.top, "size": len(data)}


def test_nested_indexes_are_searched_up_to_a_limit(own: OwnRegistry, store: ImageStore) -> None:
    image = {"mediaType": own.media_type, "digest": own.top, "size": len(own.blobs[own.top])}
    other = add_index(own, image | {"platform": {"os": "windows", "architecture": "amd64"}})
    top = add_index(own, other, add_index(own, add_index(own, image)))
    assert pull(store, f"{own.address}/app:1", **{"*": {}}).reference.endswith(top["digest"])
    for _ in range(20):
        top = add_index(own, top)
    assert "nested indexes" in failure(store, f"{own.address}/deep:1", **{"*": {}})


def test_transient_errors_are_retried_up_to_a_limit(own: OwnRegistry, store: ImageStore) -> None:
    own.token = "token"
    own.rejections = {part: [(429, "0"), (503, "0")] for part in ("/manifests", "/token", "/blobs")}
    pull(store, f"{own.address}/app:1", KNOWN, **{"*": {}})
    assert not any(own.rejections.values())
    own.rejections = {"/manifests": [(429, "0")] * (RETRIES + 2)}
    assert "429" in failure(store, f"{own.address}/other:1", KNOWN, **{"*": {}})
    assert len(own.rejections["/manifests"]) == 1


@pytest.mark.parametrize(
    ("status", "retry_after", "expected_s"),
    [
        (429, "7", 7),
        (503, "Thu, 01 Jan 1970 00:01:50 GMT", 10),
        (502, "soon", 2),
        (429, "9" * 400, None),
        (404, "1", None),
    ],
)
def test_the_retry_delay_follows_retry_after(
    status: int, retry_after: str, expected_s: float | None
) -> None:
    assert retry_delay_s(status, retry_after, attempt=2, wall_s=100) == expected_s


def test_only_loopback_registries_fall_back_to_plain_http(
    own: OwnRegistry, store: ImageStore
) -> None:
    pull(store, f"localhost:{own.address.rpartition(':')[2]}/app:1", **{"*": {}})
    explicit = {"*": {"server": f"https://{own.address}"}}
    assert "does not use TLS" in failure(store, f"{own.address}/other:1", **explicit)
    for registry in ("192.0.2.1:5000", "localhost.example:5000"):
        assert not settings.parse({}).endpoints(registry)[-1].is_tls_optional


def test_a_pull_reports_a_missing_ca_file(
    own: OwnRegistry, store: ImageStore, tmp_path: Path
) -> None:
    ca = str(tmp_path / "missing.pem")
    message = failure(store, f"{own.address}/app:1", **{"*": {"ca": ca}})
    assert f"cannot load the ca file {ca} of {own.address} on this node: No such file" in message
