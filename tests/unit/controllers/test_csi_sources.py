"""The claims and snapshots from which a new volume may be created."""

from __future__ import annotations

from typing import Any

from cluster.controllers.storage import csi_sources
from cluster.machinery.meta import Object

DELETED = {"uid": "source", "deletionTimestamp": "2026-01-01T00:00:00Z"}


def claim(size: str = "1Gi", **spec: Any) -> Object:
    resources = {"requests": {"storage": size}}
    metadata = {"uid": "source", "creationTimestamp": "2026-01-02T00:00:00Z"}
    return {"metadata": metadata, "spec": {"resources": resources, **spec}}


def test_a_clone_must_match_its_source() -> None:
    def problem(new: Object, original: Object, driver: str = "d") -> str:
        spec = {"claimRef": {"uid": "source"}, "csi": {"driver": "d"}}
        volume = {"metadata": {"name": "pv"}, "spec": spec}
        return csi_sources.why_not_cloned(new, driver, original, volume)

    assert problem(claim("2Gi"), claim()) == ""
    assert "at least 2Gi" in problem(claim(), claim("2Gi"))
    assert "volumeMode" in problem(claim(volumeMode="Block"), claim())
    assert "driver other" in problem(claim(), claim(), "other")
    assert "deleted" in problem(claim(), claim() | {"metadata": DELETED})
    assert "not bound" in problem(claim(), claim() | {"metadata": {"uid": "other"}})


def test_a_restored_claim_must_match_its_snapshot() -> None:
    spec = {"driver": "d", "sourceVolumeMode": "Filesystem", "volumeSnapshotRef": {"uid": "source"}}
    content: Object = {"metadata": {"name": "content"}, "spec": spec}

    def problem(new: Object, driver: str = "d", **metadata: str) -> str:
        snapshot = {"metadata": {"uid": "source", **metadata}, "status": {"restoreSize": "1Gi"}}
        return csi_sources.why_not_restored(new, driver, snapshot, content)

    assert problem(claim()) == ""
    assert "at least 1Gi" in problem(claim("1Mi"))
    assert "driver other" in problem(claim(), "other")
    assert "deleted" in problem(claim(), **DELETED)
    assert problem(claim(), deletionTimestamp="2026-01-03T00:00:00Z") == ""
    assert "not bound" in problem(claim(), uid="other")
    assert "volumeMode" in problem(claim(volumeMode="Block"))
    content["metadata"]["annotations"] = {csi_sources.ALLOW_MODE_CHANGE: "true"}
    assert problem(claim(volumeMode="Block")) == ""
