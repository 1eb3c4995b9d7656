"""The current control plane reads objects that earlier versions stored."""

from __future__ import annotations

import json
from pathlib import Path

STORED = Path(__file__).parent / "stored"
AS_GO_WRITES = {"0.5": '"500m"', '"0.1"': '"100m"', '"1024Mi"': '"1Gi"'}


def as_go_writes(obj):
    text = json.dumps(obj)
    for spelling, canonical in AS_GO_WRITES.items():
        text = text.replace(f": {spelling}", f": {canonical}")
    return json.loads(text)


async def pods(plane):
    return {p["metadata"]["name"]: p["metadata"] for p in await plane.items("pods")}


def test_workloads_stored_in_non_canonical_form_keep_their_pods(control_plane, make):
    """A Go client reads and writes them back, with canonical quantities.

    Invariant: Workloads stored by an earlier version keep their pods when a client reads them and
    writes them back.

    Implemented in `equality.normal_template`.
    """

    async def test(plane):
        for key, obj in json.loads((STORED / "spellings.json").read_text()).items():
            await plane.store.put(key.encode(), json.dumps(obj, separators=(",", ":")).encode())
        await plane.manager()
        await plane.run_pods()
        before = await pods(plane)
        assert len(before) == 4
        for kind, name in (("deployments", "web"), ("statefulsets", "db"), ("daemonsets", "agent")):
            found = await plane.client.get(f"{kind}.apps", name, "default")
            assert '"cpu": 0.5' in json.dumps(found)
            written = await plane.client.update(f"{kind}.apps", as_go_writes(found))
            assert '"cpu": "500m"' in json.dumps(written)
            assert written["metadata"]["generation"] == found["metadata"]["generation"]
        for name, metadata in before.items():
            found = await plane.client.get("pods", name, "default")
            written = await plane.client.update("pods", as_go_writes(found))
            assert written["metadata"]["uid"] == metadata["uid"]

        for kind, name, count in (("deployments", "web", 3), ("statefulsets", "db", 2)):
            scale = {"spec": {"replicas": count}}
            await plane.client.patch(f"{kind}.apps", name, scale, "default", kind="merge")
        await plane.client.create("nodes", make.node("n2"))

        async def grown():
            found = await pods(plane)
            return found if len(found) == 7 else None

        after = await plane.until(grown)
        assert {name: after[name]["uid"] for name in before} == {
            name: metadata["uid"] for name, metadata in before.items()
        }
        assert len(await plane.items("replicasets.apps")) == 1
        assert len(await plane.items("controllerrevisions.apps")) == 2

    control_plane(test)
