"""The cluster remembers that a registry was reached, even if its only image store is lost."""

from __future__ import annotations

from cluster.engine.images.store import ImageStore
from cluster.kubelet.images import catalog_sync


def test_a_restored_host_learns_that_a_registry_was_reached(control_plane, tmp_path):
    original, restored = (ImageStore(str(tmp_path / name)) for name in ("original", "restored"))

    async def test(plane):
        assert not await catalog_sync.may_have_reached_registry(plane.client)
        original.mark_registry_reached()
        await catalog_sync.share_registry_marker(plane.client, plane.seams.clock, original)
        assert await catalog_sync.may_have_reached_registry(plane.client)
        await catalog_sync.share_registry_marker(plane.client, plane.seams.clock, restored)
        assert restored.has_reached_registry()

    control_plane(test)
