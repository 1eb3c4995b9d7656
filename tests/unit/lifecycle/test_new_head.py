"""A new head starts the store only from what no late host can improve on."""

from pathlib import Path

import pytest

from actors.placement import Machine
from cluster.compose import backups
from cluster.lifecycle.hosts.new_head import Remains, judge


@pytest.mark.parametrize(
    ("members", "live", "here", "expected"),
    [
        ("123", "423", [], Remains.STOPPED),
        ("123", "12", ["store-0"], Remains.STOPPED),
        ("123", "12", [], None),
        ("123", "1", ["store-0", "store-1"], None),
        ("121", "12", [], Remains.MINORITY),
        ("121", "42", [], Remains.MINORITY),
        ("111", "4", ["store-0", "store-1", "store-2"], Remains.STOPPED),
    ],
)
def test_a_store_is_rebuilt_only_if_the_former_head_had_all_missing_members(
    members: str, live: str, here: list[str], expected: Remains | None
) -> None:
    head = Machine(live[0], "", live[0], {"node:__internal_head__": 1})
    hosts = [head, *(Machine(each, "", each, {}) for each in live[1:])]
    addresses = {f"store-{index}": address for index, address in enumerate(members)}
    assert judge(addresses, "1", head, hosts, here) is expected


def test_the_newest_backup_is_this_clusters_and_complete(tmp_path: Path) -> None:
    assert backups.newest(str(tmp_path / "missing"), "a") is None
    expected = "a-20260102T000000Z-10.0.0.2.db"
    others = "a-20260101T000000Z.db", "a-b-20260103T000000Z.db", "a-20260104T000000Z.db.part"
    for name in (expected, *others):
        (tmp_path / name).touch()
    assert backups.newest(str(tmp_path), "a") == str(tmp_path / expected)
