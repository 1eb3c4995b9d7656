"""Backups of a store with and without a quorum; real members in this process."""

from __future__ import annotations

import shutil
from contextlib import closing
from pathlib import Path

import pytest
from local_store import LocalStore, run
from patience import seconds

from cluster.compose import backups
from raftstore.backup.file import Backup, Origin
from raftstore.client import StoreClient
from raftstore.errors import Unavailable
from raftstore.identity import format_id


async def back_up(
    store: LocalStore, data_root: Path, store_id: str = "", quorum_s: float = 0.05
) -> tuple[list[bytes], Origin | None]:
    client, path = StoreClient(store.endpoints, timeout_s=quorum_s), f"{store.folder}/backup.db"
    await client.start(store.seams)
    addresses = dict(zip(store.names, store.endpoints, strict=True))
    try:
        await backups.save_best(client, addresses, str(data_root), store_id, path)
    finally:
        await client.stop()
    with closing(store.seams.disk.open(path)) as file:
        backup = Backup(file)
        return [kv.key for records in backup.records() for kv in records], backup.origin


def contents(directory: Path) -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in directory.rglob("*") if path.is_file()}


def test_a_backup_without_a_quorum_has_the_whole_log_of_the_best_survivor(tmp_path: Path) -> None:
    async def scenario(store: LocalStore, client: StoreClient) -> None:
        await client.put(b"early", b"1")
        store_id = format_id((await client.member_list()).cluster_id)
        confirmed = await back_up(store, tmp_path, quorum_s=seconds(5))
        assert confirmed == ([b"early"], Origin(store_id, has_quorum=True))
        await store.stop("m0")
        await client.put(b"late", b"1")
        await store.stop()
        shutil.rmtree(tmp_path / "m1")
        whole = [b"early", b"late"], Origin(store_id, has_quorum=False)

        before = contents(tmp_path / "m2")
        assert await back_up(store, tmp_path) == whole, "all members are stopped"
        assert contents(tmp_path / "m2") == before
        await store.start("m0")
        assert await back_up(store, tmp_path) == whole, "only a lagging member runs"
        await store.stop("m0")
        await store.start("m2")
        assert await back_up(store, tmp_path / "none") == whole, "the survivor is on another host"

    run(tmp_path, 3, scenario, segment_bytes=1 << 16)


def test_no_backup_is_saved_from_another_store_or_a_damaged_directory(tmp_path: Path) -> None:
    async def scenario(store: LocalStore, client: StoreClient) -> None:
        await client.put(b"key", b"precious")
        with pytest.raises(Unavailable, match="m0: its data belongs to store"):
            await back_up(store, tmp_path, format_id(7), quorum_s=seconds(5))
        await client.put(b"key", b"later")
        await store.stop()
        [segment] = tmp_path.glob("m0/wal/*.wal")
        segment.write_bytes(segment.read_bytes().replace(b"precious", b"damaged!"))
        with pytest.raises(Unavailable, match=segment.name):
            await back_up(store, tmp_path)
        assert not list(tmp_path.glob("backup*"))

    run(tmp_path, 1, scenario, segment_bytes=1 << 16)


def test_the_last_backup_with_earlier_keys_is_kept(tmp_path: Path) -> None:
    paths = [str(tmp_path / name) for name in "abcd"]
    for path, keys in zip(paths, ("right", "right", "wrong", "wrong"), strict=True):
        Path(path + backups.KEYS).write_text(keys)
    assert backups.last_with_each_keys(paths) == {paths[1], paths[3]}
