"""Opens the engine's image store for a node, and connects the store to the cluster."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Mapping
from functools import partial
from typing import Any

from actors.seams import Seams
from actors.tasks import Tasks
from cluster.client import Client, ClientConfig
from cluster.engine.images import settings
from cluster.engine.images.layers import Bounds
from cluster.engine.images.local import LocalImages
from cluster.engine.images.store import ImageStore
from cluster.kubelet.images import catalog_sync
from cluster.kubelet.images.catalog_sync import CatalogSync
from cluster.kubelet.images.peers import Peers


def from_config(config: Mapping[str, Any], data_dir: str, seams: Seams) -> LocalImages:
    """Build the image service from the kubelet's settings. Raises ValueError.

    The settings used are `image_store` (default DATA/images), `registries`, `proxies`,
    `host_files` and `image_size_bytes_max`.
    """
    store = ImageStore(config["image_store"] or os.path.join(data_dir, "images"))
    registries = settings.parse(config["registries"] or {}, config["proxies"])
    bounds = Bounds(config["image_size_bytes_max"])
    return LocalImages(store, registries, seams, config["host_files"], bounds)


def share(
    images: LocalImages, config: Mapping[str, Any], seams: Seams
) -> Callable[[], Awaitable[None]]:
    """Connect an image store to the cluster, and return the function that disconnects it."""
    identity = config["image_client"]
    node_name = config["node_name"]
    client = Client(ClientConfig.from_dict(identity), seams, f"images/{node_name}")
    images.may_have_reached_registry = partial(catalog_sync.may_have_reached_registry, client)
    sync: CatalogSync | Tasks
    if config["shares_images"]:
        sync = CatalogSync(client, seams.clock, images.store, images.roots)
        images.share(Peers(client, seams.on_host(), node_name, identity), sync)
        sync.start()
    else:
        sync = Tasks(seams.clock)
        sharing = partial(catalog_sync.share_registry_marker, client, seams.clock, images.store)
        sync.keep("registry marker", sharing)

    async def stop() -> None:
        await sync.stop()
        await client.close()

    return stop
