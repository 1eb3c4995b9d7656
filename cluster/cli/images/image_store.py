"""Loads, lists and removes images directly in the image store. Nodes need not be running."""

from __future__ import annotations

import contextlib
import json
import os
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import click

from cluster.cli import tables
from cluster.cli.errors import USAGE, CommandError
from cluster.cli.images import image_sources, sharing
from cluster.cli.images.load_progress import LoadProgress
from cluster.compose import copies
from cluster.engine.images import packing
from cluster.engine.images.documents import BadImage
from cluster.engine.images.layers import Bounds
from cluster.engine.images.roots import InUse, Roots
from cluster.engine.images.store import ALL_BLOBS, ImageStore
from cluster.engine.system.host import architecture
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import NoCluster
from cluster.machinery.image_names import InvalidName, Reference, find_similar, parse
from cluster.rootless import namespaces


@dataclass(frozen=True)
class _ListedImage:
    image_id: str
    size_bytes: int
    tags: tuple[str, ...]
    digests: tuple[str, ...]

    @property
    def names(self) -> tuple[str, ...]:
        return self.tags or self.digests or (self.image_id,)


def load(name: str, sources: Sequence[str], tag: str) -> None:
    if tag and len(sources) > 1:
        raise CommandError("--as requires a single SOURCE", code=USAGE)
    names: list[str] = []
    with LoadProgress() as progress:
        store, roots = _open(name, progress)
        for source in sources:
            progress.begin(f"reading {source}")
            try:
                with _exported(source, store) as path:
                    names += _load(store, roots, path, tag, progress)
            except BadImage as error:
                is_unnamed = isinstance(error, packing.UnnamedImage)
                hint = "give it one with --as NAME" if is_unnamed else ""
                raise CommandError(f"{source}: {error}", hint=hint) from None
            finally:
                roots.collect()
        sharing.share(name, store, roots, progress)
    if not store.has_reached_registry():
        sharing.wait_for_nodes(name, names)


@contextlib.contextmanager
def _exported(source: str, store: ImageStore) -> Iterator[str]:
    """Yield the path of an archive or a directory with a source's images."""
    kind, colon, image = source.partition(":")
    if colon and kind in ("docker", "containerd"):
        with tempfile.NamedTemporaryFile(dir=store.folder) as archive:
            image_sources.save(kind, image, archive)
            archive.flush()
            yield archive.name
    elif os.path.exists(source):
        yield source
    else:
        for_docker = f"for a Docker image: raykube images load docker:{source}"
        hint = for_docker if _could_name_image(source) else ""
        raise CommandError(f"there is no file {source}", hint=hint, code=USAGE)


def _could_name_image(source: str) -> bool:
    try:
        parse(source)
    except InvalidName:  # This includes all paths that start with a slash or a dot.
        return False
    return not source.endswith((".tar", ".tgz", ".gz", ".zst"))


def _load(
    store: ImageStore, roots: Roots, path: str, tag: str, progress: LoadProgress
) -> Iterator[str]:
    # An image is unpacked before it gets its name, so that a broken one replaces nothing.
    with store.lease([ALL_BLOBS]):
        for manifest, names in packing.read(
            store, path, architecture(), _parse(tag) if tag else None
        ):
            image, shown = store.describe(manifest), [each.tagged or str(each) for each in names]
            progress.begin(f"unpacking {shown[0]}", image.size_bytes)
            with open(roots.use(image, progress.advance), "rb"):
                store.name(manifest, names, loaded=True)
            for each in shown:
                click.echo(f"loaded {each}")
                yield each


def list_(name: str, output: str) -> None:
    store, roots = _open(name, LoadProgress())
    sharing.share(name, store, roots, LoadProgress())
    for problem in store.lost().values():
        click.echo(f"warning: {problem}", err=True)
    images = sorted(_listed(store), key=lambda image: image.names[0])
    if output == "json":
        click.echo(json.dumps([_described(image) for image in images], indent=2))
        return
    rows = [("IMAGE", "ID", "SIZE")]
    for image in images:
        size = f"{image.size_bytes / 1e6:.1f} MB"
        for each in image.names:
            rows.append((each, image.image_id.removeprefix("sha256:")[:12], size))
    click.echo(tables.lines(rows))


def remove(name: str, image: str) -> None:
    store, roots = _open(name, LoadProgress())
    sharing.share(name, store, roots, LoadProgress())
    if listed := _find(store, image):
        try:
            roots.remove(listed.image_id)
        except InUse:
            hint = "delete the pods that use it first"
            raise CommandError(f"a container uses {image}", hint=hint) from None
        removed = listed.names[0]
    elif (removed := str(_parse(image))) in store.lost():
        store.forget_name(removed)
    else:
        names = (each for stored in _listed(store) for each in stored.tags)
        similar = find_similar(_parse(image), names)
        hint = f"did you mean {similar}?" if similar else "see `raykube images list`"
        raise CommandError(f"no image {image!r} is here", hint=hint)
    for key, entry in store.catalog().items():  # This host may not have fetched all names.
        if listed and entry.image_id == listed.image_id:
            store.forget_name(key)
    roots.collect()
    sharing.share(name, store, roots, LoadProgress())
    click.echo(f"removed {removed}")


def _open(name: str, progress: LoadProgress) -> tuple[ImageStore, Roots]:
    try:
        directory = clusters.directory_here(name)
    except NoCluster as error:
        hint = (
            "`raykube up` creates one, and `raykube list` shows this host's clusters; "
            "on Ray, use a host that has a node"
        )
        raise NoCluster(str(error), hint=hint) from None
    store = ImageStore(str(directory / "images"), progress.advance)
    store.create()
    kubelet = (copies.read_spec(copies.best(str(directory))) or {}).get("kubelet") or {}
    bounds = Bounds(kubelet.get("image_size_bytes_max", Bounds.size_bytes))
    return store, Roots(store, bounds, namespaces.mapping_launcher(directory))


def _listed(store: ImageStore) -> list[_ListedImage]:
    """Return the images of this host, and then those that were loaded on other hosts."""
    images = [
        _ListedImage(each.image_id, each.size_bytes, each.tags, each.digests)
        for each in store.images()
        if not each.is_cached_step
    ]
    here = {(name, each.image_id) for each in images for name in (*each.tags, *each.digests)}
    lost = store.lost()
    for name, entry in store.catalog().items():
        if entry.manifest and (name, entry.image_id) not in here and name not in lost:
            tags, digests = ((), (name,)) if "@" in name else ((name,), ())
            images.append(_ListedImage(entry.image_id, entry.size_bytes, tags, digests))
    return images


def _find(store: ImageStore, text: str) -> _ListedImage | None:
    images, short = _listed(store), text.removeprefix("sha256:")
    by_id = {each.image_id: each for each in images if each.image_id.startswith(f"sha256:{short}")}
    if len(short) >= 6 and len(by_id) == 1:
        return by_id.popitem()[1]
    reference = _parse(text)
    name = f"{reference.name}@{reference.digest}" if reference.digest else reference.tagged
    return next((each for each in images if name in (*each.tags, *each.digests)), None)


def _parse(text: str) -> Reference:
    try:
        return parse(text)
    except InvalidName as error:
        raise CommandError(str(error), code=USAGE) from None


def _described(image: _ListedImage) -> dict[str, object]:
    names = {"tags": list(image.tags), "digests": list(image.digests)}
    return {"id": image.image_id, "sizeBytes": image.size_bytes} | names
