"""Corruption damages the chosen files of a volume, and nothing outside it."""

from __future__ import annotations

from pathlib import Path

import pytest
from fault_rig import FaultyPod, with_pod
from kubelet_rig import Rig
from patience import comes_true

from actors.errors import ActorError

pytestmark = pytest.mark.needs("mounts", "cgroups")
USUAL = {"mount_path": "/data", "path": "/data/**/*.blk", "files": 9, "seed": 1}
USUAL |= {"effect": "FlipBits", "bits": 1, "bytes": 0, "restart": False}
CONTENT = b"x" * 1000 + bytes(100_000)


def test_only_matching_regular_files_are_damaged_where_they_have_data(
    rig: Rig, tmp_path: Path
) -> None:
    volume, outside = tmp_path / "volume/part", tmp_path / "volume/outside.blk"
    (volume / "a").mkdir(parents=True)
    for path in (volume / "a/1.blk", volume / "other", outside):
        path.write_bytes(CONTENT)
    (volume / "link.blk").symlink_to(outside)
    (volume / "up").symlink_to(outside.parent)

    async def test(pod: FaultyPod) -> None:
        await pod.create(
            container={"volumeMounts": [{"name": "v", "mountPath": "/data", "subPath": "part"}]},
            volumes=[{"name": "v", "hostPath": {"path": str(volume.parent)}}],
        )
        await pod.refuses("has the host's files", "pod-corrupt", **USUAL | {"path": ""})
        await pod.refuses(
            "it has: /data", "pod-corrupt", **USUAL | {"path": "", "mount_path": "/d"}
        )
        with pytest.raises(ActorError, match="has no data in /data/typo"):
            await pod.inject("pod-corrupt", **USUAL | {"path": "/data/typo"})
        flip = await pod.inject("pod-corrupt", **USUAL)
        assert await pod.evidence(flip) == {"bits flipped in /data/a/1.blk": 1}
        damaged = (volume / "a/1.blk").read_bytes()
        assert (int.from_bytes(damaged[:1000]) ^ int.from_bytes(CONTENT[:1000])).bit_count() == 1
        await pod.inject(
            "pod-corrupt", **USUAL | {"effect": "Truncate", "bytes": 7, "restart": True}
        )
        await comes_true(lambda: pod.container().attempt == 1 and pod.container().running)
        assert (volume / "a/1.blk").read_bytes() == damaged[:-7]
        assert outside.read_bytes() == (volume / "other").read_bytes() == CONTENT

    with_pod(rig, test)
