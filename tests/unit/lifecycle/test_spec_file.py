"""The format number of a cluster directory changes whenever its stored records do."""

from __future__ import annotations

import json
from dataclasses import fields, replace
from pathlib import Path

import pytest

from actors import state_files
from actors.component import ActorSpec, ComponentSpec
from actors.placement import Machine
from cluster.compose import ClusterSpec, copies, user_settings
from cluster.compose.node_options import Label, Mount, PortMapping, Taint
from cluster.compose.store_access import MemberAddresses
from cluster.lifecycle.directory import clusters, spec_file
from cluster.lifecycle.directory.host_records import HostRecord
from cluster.lifecycle.errors import LifecycleError
from cluster.lifecycle.intents import Intent, Operation
from cluster.lifecycle.progress import Progress
from cluster.lifecycle.setup import Setup
from raftstore.raft import snapshot
from raftstore.raft.folder import Identity
from raftstore.raft.membership import Configuration, Peer
from raftstore.wire import Kind

FORMATS = Path(__file__).with_name("directory_formats")
RECORDS = (
    ClusterSpec,
    Mount,
    PortMapping,
    Machine,
    HostRecord,
    Intent,
    Setup,
    Label,
    Taint,
    ActorSpec,
    ComponentSpec,
    Configuration,
    Peer,
)


def stored_shape() -> set[str]:
    """Return a line for each name that an older version would have to know."""
    return {
        *(f"{kind.__name__}.{each.name}: {each.type}" for kind in RECORDS for each in fields(kind)),
        *(f"{kind.__name__}: {' '.join(kind._fields)}" for kind in (Identity, MemberAddresses)),
        *(f"file {name}" for name in copies.FILES),
        *(f"operation {each}" for each in Operation),
        *(f"settings of {name}" for name in user_settings.COMPONENTS),
        *(f"log operation {name}: {value}" for name, value in vars(Kind).items() if name.isupper()),
        f"snapshot format {snapshot._FORMAT}",
    }


def test_the_stored_shape_is_that_of_the_format_number() -> None:
    recorded = set((FORMATS / f"{spec_file.FORMAT}.txt").read_text().splitlines())
    assert stored_shape() == recorded, (
        f"if format {spec_file.FORMAT} is released, increment spec_file.FORMAT and add a file to "
        f"{FORMATS}; otherwise update its file"
    )


def test_a_directory_without_a_format_is_read_and_saved_in_the_format_that_it_needs() -> None:
    path = clusters.folder("old") / "cluster.json"
    path.parent.mkdir(parents=True)
    path.write_text(json.dumps({"name": "old", "folder": "/former", "network": 16}))
    clusters.save(clusters.load("old"))
    saved = json.loads(path.read_text())
    assert saved.pop("format") == 2
    for name in saved.keys() - {"written_by"}:
        assert f"ClusterSpec.{name}:" in (FORMATS / "2.txt").read_text()
    clusters.save(replace(clusters.load("old"), overlay_port=4799))
    assert json.loads(path.read_text())["format"] == spec_file.FORMAT
    assert clusters.load("old").overlay_port == 4799


@pytest.mark.parametrize("content", ['{"format": 99, "network": 16}', "", "\0\0", "[]"])
def test_an_unreadable_directory_does_not_block_other_clusters(content: str) -> None:
    path = clusters.folder("broken") / "cluster.json"
    path.parent.mkdir(parents=True)
    path.write_text(content)
    assert clusters.networks_of([path.parent]) == ({16} if "network" in content else set())
    other = clusters.create("other")
    loaded = clusters.load_to_end(clusters.names(), Progress(print))
    assert next(loaded) == other
    with pytest.raises(LifecycleError, match=str(path.parent)):
        next(loaded)


def test_a_directory_of_a_newer_format_is_not_deleted() -> None:
    state_files.write_record(clusters.create("newer").path("cluster.json"), {"format": 99})
    with pytest.raises(LifecycleError, match="format 99"):
        next(clusters.load_to_end(["newer"], Progress(print)))


def test_a_cluster_that_has_lost_both_copies_of_its_spec_still_exists() -> None:
    cluster = clusters.create("lost")
    Path(cluster.path("store-members")).touch()
    Path(cluster.path("pki")).rmdir()
    state_files.remove_record(cluster.path("cluster.json"))
    assert clusters.names() == ["lost"]
    with pytest.raises(LifecycleError, match=r"cluster\.json is missing"):
        clusters.load("lost")
