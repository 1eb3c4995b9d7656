"""Hosts agree on the loaded images, whatever the order in which they learn of changes."""

from __future__ import annotations

import os
from pathlib import Path
from typing import Any

from cluster.engine.images import catalog, packing
from cluster.engine.images.catalog import CatalogEntry
from cluster.engine.images.roots import Roots
from cluster.engine.images.store import ImageStore, StoredImage
from cluster.machinery.image_names import parse

NAME, DIGEST = "docker.io/library/app:1", "sha256:" + "a" * 64
FUTURE = 2**50


def load(made: Any, store: ImageStore, text: bytes = b"1") -> StoredImage:
    layout = made.layout(Path(f"{store.folder}-source"), NAME, made.tar_of(("a", text)))
    return packing.load(store, str(layout), "amd64")[0]


def test_a_load_wins_over_an_entry_from_a_host_whose_clock_is_ahead(
    made: Any, store: ImageStore
) -> None:
    other = {NAME: CatalogEntry(FUTURE, DIGEST, DIGEST)}
    store.merge_catalog(other, lambda _: False)
    image = load(made, store)
    store.merge_catalog(other, lambda _: False)
    assert store.images() == [image]


def test_a_removal_on_another_host_waits_for_this_hosts_containers(
    made: Any, store: ImageStore
) -> None:
    image, removal = load(made, store), {NAME: CatalogEntry(FUTURE)}
    store.merge_catalog(removal, lambda _: True)
    assert store.images() == [image]
    store.merge_catalog(removal, lambda _: False)
    assert store.images() == []


def test_a_load_on_another_host_replaces_a_pulled_image(made: Any, store: ImageStore) -> None:
    store.name(load(made, store).manifest, [parse(NAME)])
    store.merge_catalog({NAME: CatalogEntry(FUTURE, DIGEST, DIGEST)}, lambda _: True)
    assert store.images() == []


def test_malformed_entries_and_other_architectures_are_ignored() -> None:
    entries = {NAME: CatalogEntry(1, DIGEST, DIGEST)}
    data = catalog.data_patch({}, entries, "amd64") | {"a": "{", "b": "7", "c": "[1,2,3,4,5,6]"}
    data |= catalog.data_patch({}, {f"{NAME}0": CatalogEntry(1, "../../file")}, "amd64")
    assert catalog.from_config_map({"data": data}, "amd64") == entries
    assert catalog.from_config_map({"data": data}, "arm64") == {}


def test_the_store_of_an_earlier_release_is_catalogued_and_its_trees_are_freed(
    made: Any, store: ImageStore
) -> None:
    image, roots = load(made, store), Roots(store)
    for path in Path(store.folder).glob("*catalog.json*"):
        path.unlink()
    (tree := roots.lock_path(image.image_id).with_name("fs")).mkdir(parents=True)
    store.merge_catalog({}, roots.is_used)
    assert store.catalog()[NAME].manifest == image.manifest.digest
    container = roots.use(image)
    roots.collect(former_trees=True)
    assert tree.exists()
    os.close(container)
    roots.collect(former_trees=True)
    assert not tree.exists()
    assert roots.is_unpacked(image)
