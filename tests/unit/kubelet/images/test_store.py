"""The image store: content addressing, loading all archive formats, and keeping images in use."""

from __future__ import annotations

import asyncio
import io
import json
import os
import subprocess
import sys
import tarfile
import threading
import time
from pathlib import Path
from typing import Any

import pytest
from patience import Limit, seconds

from actors.seams import system_seams
from cluster.engine.images import packing, settings
from cluster.engine.images.documents import BadImage, ManifestSearch
from cluster.engine.images.local import LocalImages
from cluster.engine.images.roots import InUse, Roots
from cluster.engine.images.store import ALL_BLOBS, ImageStore, StoredImage
from cluster.engine.interface.images import PullFailed
from cluster.machinery.image_names import InvalidName, parse


def test_names_are_completed_as_docker_does() -> None:
    hex_ = "a" * 64
    for text, whole in {
        "busybox": "docker.io/library/busybox:latest",
        "me/app:1.2": "docker.io/me/app:1.2",
        "docker.io/busybox": "docker.io/library/busybox:latest",
        "localhost/app": "localhost/app:latest",
        "127.0.0.1:5000/a/b-c:v1": "127.0.0.1:5000/a/b-c:v1",
        f"ghcr.io/a/b@sha256:{hex_}": f"ghcr.io/a/b@sha256:{hex_}",
        f"ghcr.io/a/b:1@sha256:{hex_}": f"ghcr.io/a/b:1@sha256:{hex_}",
    }.items():
        assert str(parse(text)) == whole
        assert parse(whole) == parse(text)


@pytest.mark.parametrize(
    "text",
    ["", "a/UPPER", "Case", "a:b:c", "a@sha256:1", "a//b", "a b", "../x", "x/" + "y" * 300, "a:",
     "-a", "a@md5:" + "0" * 32, "a\n"],
)  # fmt: skip
def test_invalid_image_names_are_rejected(text: str) -> None:
    with pytest.raises(InvalidName):
        parse(text)


def test_every_process_finds_an_image_again_once_its_lost_blob_is_replaced(
    made: Any, store: ImageStore, tmp_path: Path
) -> None:
    name = parse("example.com/app:1")
    layout = made.layout(tmp_path / "l", str(name), made.tar_of(("a", b"1")))
    (image,) = packing.load(store, str(layout), "amd64")
    os.unlink(store.path(image.image_id))
    writer, reader = ImageStore(store.folder), ImageStore(store.folder)
    assert (writer.find(name), reader.find(name)) == (None, None)

    packing.load(writer, str(layout), "amd64")
    assert (reader.find(name), writer.find(name)) == (image, image)


def test_a_layout_is_loaded_found_by_name_and_removed(
    made: Any, store: ImageStore, tmp_path: Path
) -> None:
    folder = made.layout(
        tmp_path / "l", "example.com/app:1", made.tar_of(("a", b"1")), Cmd=["sh"], Env=["A=1"]
    )
    (image,) = packing.load(store, str(folder), "amd64")
    assert image.tags == ("example.com/app:1",)
    assert (image.config.command, image.config.env) == (("sh",), ("A=1",))
    assert store.find(parse("example.com/app:1")) == image
    assert store.find(parse(image.digests[0])) == image
    assert store.find(parse("example.com/app:2")) is None
    assert image.loaded, "nobody removes it to gain room"
    other = ImageStore(store.folder)  # as another process sees it
    assert other.images() == [image]
    assert not store.name(image.manifest, [parse("example.com/app:1")]).loaded, "it was pulled"
    other.forget(image.image_id)
    assert store.images() == []


def test_a_tag_moves_to_the_newer_image(made: Any, store: ImageStore, tmp_path: Path) -> None:
    for number in "12":
        layer = made.tar_of(("a", number.encode()))
        packing.load(store, str(made.layout(tmp_path / number, "app:1", layer)), "amd64")
    (image,) = store.images()
    old = [e for e in os.listdir(store.folder + "/blobs/sha256")]
    assert len(old) == 6
    assert store.collect() > 0
    assert len(os.listdir(store.folder + "/blobs/sha256")) == 3
    assert store.images() == [image]


def test_docker_save_and_compressed_archives_are_loaded(
    made: Any, store: ImageStore, tmp_path: Path
) -> None:
    layer = made.tar_of(("a", b"1"))
    rootfs = {"type": "layers", "diff_ids": [made.digest(layer)]}
    config = json.dumps({"config": {"User": "7"}, "rootfs": rootfs}).encode()
    entry = {"Config": "c.json", "RepoTags": ["app:1", "app:2"], "Layers": ["x/layer.tar"]}
    saved = made.tar_of(
        ("c.json", config), ("x/layer.tar", layer), ("manifest.json", json.dumps([entry]).encode())
    )
    (tmp_path / "saved.tar").write_bytes(saved)
    (image,) = packing.load(store, str(tmp_path / "saved.tar"), "amd64")
    assert set(image.tags) == {"docker.io/library/app:1", "docker.io/library/app:2"}
    assert image.config.user == "7"
    assert Path(Roots(store).layers(image)[0]).exists() is False
    folder = made.layout(tmp_path / "l", "other:1", layer)
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w:gz") as tar:
        tar.add(folder, ".")
    (tmp_path / "layout.tgz").write_bytes(out.getvalue())
    (other,) = packing.load(store, str(tmp_path / "layout.tgz"), "amd64")
    assert other.tags == ("docker.io/library/other:1",)


def test_a_root_directory_becomes_an_image(store: ImageStore, tmp_path: Path) -> None:
    (tmp_path / "r" / "bin").mkdir(parents=True)
    (tmp_path / "r" / "bin" / "tool").write_bytes(b"#!")
    with pytest.raises(BadImage, match="specify one"):
        packing.load(store, str(tmp_path / "r"), "amd64")
    (image,) = packing.load(store, str(tmp_path / "r"), "amd64", parse("mine"))
    roots = Roots(store)
    os.close(roots.use(image))
    assert (Path(roots.layers(image)[0]) / "bin/tool").read_bytes() == b"#!"


@pytest.mark.parametrize("damage", ["missing", "changed", "not json", "other digest"])
def test_damaged_layouts_are_refused_and_leave_nothing(
    damage: str, made: Any, store: ImageStore, tmp_path: Path
) -> None:
    layer = made.tar_of(("a", os.urandom(1000)))
    folder = made.layout(tmp_path / "l", "app:1", layer)
    blobs = sorted((folder / "blobs" / "sha256").iterdir(), key=lambda path: path.stat().st_size)
    if damage == "missing":
        blobs[-1].unlink()
    elif damage == "changed":
        blobs[-1].write_bytes(blobs[-1].read_bytes()[:-1] + b"?")
    elif damage == "not json":
        (folder / "index.json").write_text("{")
    else:
        found = json.loads((folder / "index.json").read_text())
        found["manifests"][0]["digest"] = "sha256:" + "0" * 64
        (folder / "index.json").write_text(json.dumps(found))
    with pytest.raises(BadImage):
        packing.load(store, str(folder), "amd64")
    assert store.images() == []


def test_the_manifest_for_the_host_platform_is_chosen() -> None:
    def entry(number: int, **platform: str) -> dict[str, Any]:
        digest = "sha256:" + str(number) * 64
        return {"digest": digest, "size": 1, "platform": platform} if platform else {
            "digest": digest, "size": 1}  # fmt: skip

    def chosen(*entries: dict[str, Any], architecture: str = "amd64") -> str:
        found = ManifestSearch(architecture).next_after({"manifests": list(entries)})
        return found.digest.removeprefix("sha256:")[:1]

    arm, amd = (
        entry(1, os="linux", architecture="arm64"),
        entry(2, os="linux", architecture="amd64"),
    )
    other = entry(3, os="windows", architecture="amd64")
    assert chosen(other, arm, amd) == "2"
    assert chosen(arm, amd, architecture="arm64") == "1"
    assert chosen(entry(4), arm) == "4"
    with pytest.raises(BadImage, match=r"no match for platform in manifest: .* linux/amd64"):
        chosen(arm, other)


def test_a_root_in_use_by_another_process_cannot_be_removed(
    made: Any, store: ImageStore, tmp_path: Path
) -> None:
    folder = made.layout(tmp_path / "l", "app:1", made.tar_of(("a", b"1")))
    (image,) = packing.load(store, str(folder), "amd64")
    roots = Roots(store)
    os.close(roots.use(image))
    script = "import fcntl, sys; f = open(sys.argv[1]); fcntl.flock(f, fcntl.LOCK_SH); print(1, "
    script += "flush=True); sys.stdin.read()"
    lock = roots.lock_path(image.image_id)
    user = subprocess.Popen(
        [sys.executable, "-c", script, lock], stdin=subprocess.PIPE, stdout=subprocess.PIPE
    )
    assert user.stdin is not None
    assert user.stdout is not None
    user.stdout.readline()
    assert roots.is_used(image.image_id)
    with pytest.raises(InUse):
        roots.remove(image.image_id)
    assert roots.is_unpacked(image)
    user.stdin.close()
    user.wait(seconds())
    user.stdout.close()
    assert not roots.is_used(image.image_id)
    roots.remove(image.image_id)
    assert not roots.is_unpacked(image)
    packing.load(store, str(folder), "amd64")
    os.close(roots.use(image))  # It is unpacked again on demand.


def test_an_archive_that_a_shell_has_saved_as_text_is_refused_with_the_remedy(
    store: ImageStore, tmp_path: Path
) -> None:
    saved = tmp_path / "image.tar"
    saved.write_bytes("manifest.json".encode("utf-16"))
    with pytest.raises(BadImage, match="use `docker save -o FILE IMAGE`"):
        packing.load(store, str(saved), "amd64")


def test_a_start_cancelled_during_unpacking_releases_the_image(
    made: Any, store: ImageStore, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    folder = made.layout(tmp_path / "l", "app:1", made.tar_of(("a", b"1")))
    (image,) = packing.load(store, str(folder), "amd64")
    begun, go_on = threading.Event(), threading.Event()
    use = Roots.use

    def slow(self: Roots, image: StoredImage, _on_read: object) -> int:
        begun.set()
        go_on.wait(seconds())
        return use(self, image)

    async def run() -> None:
        images = LocalImages(store, settings.parse({}), system_seams(), "never")
        start = asyncio.create_task(images.prepare("app:1"))
        await asyncio.to_thread(begun.wait, seconds())
        start.cancel()
        await asyncio.wait([start])
        go_on.set()
        limit = Limit()
        while not images.roots.is_unpacked(image) or images.roots.is_used(image.image_id):
            await asyncio.sleep(limit.pause_s("the image is free", ""))

    monkeypatch.setattr(Roots, "use", slow)
    asyncio.run(run())


def test_an_image_is_unpacked_again_only_if_a_file_has_changed(
    made: Any, store: ImageStore, tmp_path: Path
) -> None:
    folder = made.layout(tmp_path / "l", "app:1", made.tar_of(("a", b"1"), ("b", b"2")))
    (image,) = packing.load(store, str(folder), "amd64")
    root, container = Path(Roots(store).layers(image)[0]), Roots(store).use(image)
    os.close(Roots(store).use(image))
    assert not [*root.parent.glob("*.replaced-*")]
    (root / "a").write_bytes(b"")
    os.close(Roots(store).use(image))
    assert (root / "a").read_bytes() == b"1"
    Roots(store).collect()
    assert [*root.parent.glob("*.replaced-*/b")], "a running container keeps its files"
    os.close(container)
    Roots(store).collect()
    assert not [*root.parent.glob("*.replaced-*")]


@pytest.mark.parametrize("blob", ["manifest", "config", "layer"])
def test_the_hosts_files_never_replace_a_damaged_loaded_image(
    made: Any, store: ImageStore, tmp_path: Path, blob: str
) -> None:
    folder = made.layout(tmp_path / "l", "app:1", made.tar_of(("a", b"1")))
    (image,) = packing.load(store, str(folder), "amd64")
    digests = {"manifest": image.manifest.digest, "layer": image.layers[0].digest}
    path = Path(store.path(digests.get(blob, image.image_id)))
    path.write_bytes(bytes(path.stat().st_size))
    images = LocalImages(ImageStore(store.folder), settings.parse({}), host_files="always")
    for attempt in (images.prepare, images.find):
        with pytest.raises(PullFailed, match=f"{path} is (damaged|missing).*load"):
            asyncio.run(attempt("app:1"))
    packing.load(store, str(folder), "amd64")
    unpacked = asyncio.run(images.prepare("app:1"))
    os.close(unpacked.lock)
    assert Path(unpacked.layers[0], "a").read_bytes() == b"1"


def test_the_file_of_a_killed_load_is_collected(tmp_path: Path) -> None:
    for name in ("new-killed", "new-running"):
        (tmp_path / name).write_text("part of a layer")
    os.utime(tmp_path / "new-killed", (0, 0))
    ImageStore(str(tmp_path)).collect()
    assert [path.name for path in tmp_path.glob("new-*")] == ["new-running"]


@pytest.mark.parametrize("leases_all", [False, True])
def test_a_leased_blob_is_collected_only_after_its_lease(
    store: ImageStore, leases_all: bool
) -> None:
    leased, other = store.add(b"leased"), store.add(b"other")
    for digest in (leased, other):
        os.utime(store.path(digest), (0, 0))
    with store.lease([ALL_BLOBS if leases_all else leased]):
        store.collect()
        assert (store.has(leased), store.has(other)) == (True, leases_all)
    store.collect()
    assert (store.has(leased), store.has(other)) == (False, False)
    assert [*Path(store.folder).glob("leases/*")] == []


def test_a_container_keeps_the_layers_of_an_image_that_has_lost_its_name(
    made: Any, store: ImageStore, tmp_path: Path
) -> None:
    folder = made.layout(tmp_path / "l", "app:1", made.tar_of(("a", b"1")))
    (image,) = packing.load(store, str(folder), "amd64")
    roots = Roots(store)
    container = roots.use(image)
    store.forget_name(image.tags[0])
    roots.collect()
    assert Path(roots.layers(image)[0], "a").read_bytes() == b"1"
    assert not store.has(image.layers[0].digest)
    os.close(container)
    roots.collect()
    assert [os.listdir(Path(store.folder, name)) for name in ("layers", "roots")] == [[], []]
    assert [*Path(store.folder).glob("trash-*")] == []


def test_the_removal_of_an_image_keeps_what_another_one_shares(
    made: Any, store: ImageStore, tmp_path: Path
) -> None:
    base, roots = made.tar_of(("base", b"0")), Roots(store)
    images = []
    for name in "ab":
        folder = made.layout(tmp_path / name, f"{name}:1", base, made.tar_of((name, b"1")))
        images += packing.load(store, str(folder), "amd64")
        os.close(roots.use(images[-1]))
    removed, kept = images
    roots.remove(removed.image_id)
    assert store.images() == [kept]
    assert roots.is_unpacked(kept)
    assert roots.lock_path(kept.image_id).exists()
    assert [store.has(layer.digest) for layer in removed.layers] == [True, False]


def test_an_image_keeps_the_index_by_which_it_was_pulled(
    made: Any, store: ImageStore, tmp_path: Path
) -> None:
    folder = made.layout(tmp_path / "l", "app:1", made.tar_of(("a", b"1")))
    (image,) = packing.load(store, str(folder), "amd64")
    index = store.add(b"an index of several platforms")
    store.name(image.manifest, [parse(f"app@{index}")])
    os.utime(store.path(index), (0, 0))
    assert store.collect() == 0
    assert store.has(index)


@pytest.mark.parametrize(
    ("name", "age_hours", "is_kept"),
    [("blob", 0.5, True), ("blob", 2, False), ("blob.part", 2, True), ("blob.part", 25, False)],
)
def test_the_files_of_a_failed_pull_stay_for_its_retry(
    store: ImageStore, name: str, age_hours: float, is_kept: bool
) -> None:
    path = Path(store.path(name))
    path.write_bytes(b"12345")
    os.utime(path, (time.time() - 3600 * age_hours,) * 2)
    assert store.collect() == (0 if is_kept else 5)
    assert path.exists() == is_kept


def test_an_image_without_layers_has_an_empty_root_that_any_user_can_enter(
    made: Any, store: ImageStore, tmp_path: Path
) -> None:
    (image,) = packing.load(store, str(made.layout(tmp_path / "l", "empty:1")), "amd64")
    for _ in range(2):
        os.close(Roots(store).use(image))
    [root] = Roots(store).layers(image)
    assert (os.listdir(root), os.stat(root).st_mode & 0o777) == ([], 0o755)


def test_a_starting_kubelet_keeps_the_tree_that_an_earlier_release_has_unpacked(
    made: Any, store: ImageStore, tmp_path: Path
) -> None:
    folder = made.layout(tmp_path / "l", "app:1", made.tar_of(("a", b"1")))
    (image,) = packing.load(store, str(folder), "amd64")
    (tree := Roots(store).lock_path(image.image_id).with_name("fs")).mkdir(parents=True)
    Roots(store).collect()
    assert tree.exists()


def test_a_file_that_vanishes_during_a_collection_is_skipped(store: ImageStore) -> None:
    os.symlink("renamed", store.path("blob.part"))
    assert store.collect() == 0
