"""Compacts the store's history, as kube-apiserver does for etcd.

It periodically compacts to the revision of one interval ago, so a list or watch can continue for at
least that long. Several servers can safely do this concurrently.
"""

from __future__ import annotations

import logging

from actors.seams import Seams
from cluster.storage.feed import Feed
from raftstore.errors import Compacted, StoreError
from raftstore.types import Store

log = logging.getLogger(__name__)

INTERVAL_S = 300.0


async def run(store: Store, seams: Seams, feed: Feed, interval_s: float = INTERVAL_S) -> None:
    """Compact periodically until cancelled."""
    earlier = 0
    while True:
        await seams.clock.sleep(interval_s)
        try:
            if 0 < earlier < feed.revision:
                await store.compact(earlier)
        except Compacted:
            pass  # another server has already compacted
        except StoreError as error:
            log.warning("failed to compact the store to revision %d: %s", earlier, error)
            continue
        earlier = feed.revision
