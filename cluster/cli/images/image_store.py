"""Loads, lists and removes images directly in the image store. Nodes need not be running."""

from __future__ import annotations

import json
import os
import tempfile
from collections.abc import Sequence

import click

from cluster.cli import tables
from cluster.cli.errors import USAGE, CommandError
from cluster.cli.images import image_sources
from cluster.kubelet.host.node_object import architecture
from cluster.kubelet.images import packing
from cluster.kubelet.images.documents import BadImage
from cluster.kubelet.images.names import InvalidName, Reference, parse
from cluster.kubelet.images.roots import InUse, Roots
from cluster.kubelet.images.store import ImageStore, StoredImage
from cluster.lifecycle.directory import clusters


def load(name: str, sources: Sequence[str], tag: str) -> None:
    store = _store(name)
    if tag and len(sources) > 1:
        raise CommandError("--as requires a single SOURCE", code=USAGE)
    for source in sources:
        kind, colon, image = source.partition(":")
        if colon and kind in ("docker", "containerd"):
            with tempfile.NamedTemporaryFile(dir=store.folder) as archive:
                image_sources.save(kind, image, archive)
                archive.flush()
                _load(store, archive.name, source, tag)
        elif os.path.exists(source):
            _load(store, source, source, tag)
        else:
            hint = f"for a Docker image: raykube images load docker:{source}"
            raise CommandError(f"there is no file {source}", hint=hint, code=USAGE)


def _load(store: ImageStore, path: str, source: str, tag: str) -> None:
    """Load the images at `path`. `source` is the name that the user gave for it."""
    known = {each for image in store.images() for each in image.tags}
    try:
        found = packing.load(store, path, architecture(), _parse(tag) if tag else None)
        for image in found:
            os.close(Roots(store).use(image))
            for each in [new for new in image.tags if new not in known] or [_name(image)]:
                click.echo(f"loaded {each}")
    except BadImage as error:
        hint = "give it one with --as NAME" if isinstance(error, packing.UnnamedImage) else ""
        raise CommandError(f"{source}: {error}", hint=hint) from None


def list_(name: str, output: str) -> None:
    store = _store(name)
    for problem in store.lost().values():
        click.echo(f"warning: {problem}", err=True)
    images = sorted(store.images(), key=_name)
    if output == "json":
        click.echo(json.dumps([_described(image) for image in images], indent=2))
        return
    rows = [("IMAGE", "ID", "SIZE")]
    for image in images:
        size = f"{image.size_bytes / 1e6:.1f} MB"
        for each in image.tags or image.digests:
            rows.append((each, image.image_id.removeprefix("sha256:")[:12], size))
    click.echo(tables.lines(rows))


def remove(name: str, image: str) -> None:
    store = _store(name)
    found = _find(store, image)
    if found is None and (lost := str(_parse(image))) in store.lost():
        store.forget_name(lost)
        click.echo(f"removed {lost}")
        return
    if found is None:
        hint = "see `raykube images list`"
        raise CommandError(f"no image {image!r} is here", hint=hint)
    try:
        Roots(store).remove(found.image_id)
    except InUse:
        hint = "delete the pods that use it first"
        raise CommandError(f"a container uses {image}", hint=hint) from None
    store.forget(found.image_id)
    click.echo(f"removed {_name(found)}")


def _store(name: str) -> ImageStore:
    store = ImageStore(str(clusters.directory_here(name) / "images"))
    store.create()
    return store


def _find(store: ImageStore, text: str) -> StoredImage | None:
    ids = [each for each in store.images() if _is_id(each, text)]
    return ids[0] if len(ids) == 1 else store.find(_parse(text))


def _is_id(image: StoredImage, text: str) -> bool:
    short = text.removeprefix("sha256:")
    return len(short) >= 6 and image.image_id.removeprefix("sha256:").startswith(short)


def _parse(text: str) -> Reference:
    try:
        return parse(text)
    except InvalidName as error:
        raise CommandError(str(error), code=USAGE) from None


def _name(image: StoredImage) -> str:
    return (image.tags or image.digests or (image.image_id,))[0]


def _described(image: StoredImage) -> dict[str, object]:
    names = {"tags": list(image.tags), "digests": list(image.digests)}
    return {"id": image.image_id, "sizeBytes": image.size_bytes} | names
