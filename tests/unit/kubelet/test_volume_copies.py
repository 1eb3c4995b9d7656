"""A volume's copy equals its sealed original, whatever pods did during the earlier passes."""

from __future__ import annotations

import contextlib
import mmap
import os
import random
import shutil
import socket
import stat
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from actors import state_files
from actors.process_metrics import open_files
from cluster.engine.system import id_maps
from cluster.kubelet.volumes import mounting
from cluster.kubelet.volumes.local_store import LocalStore
from cluster.kubelet.volumes.moving import protocol, reading
from cluster.kubelet.volumes.moving.copies import VolumeCopies
from cluster.kubelet.volumes.moving.protocol import BLOCK_BYTES, Entry, MoveFailed, Range
from cluster.kubelet.volumes.moving.receiver import is_caught_up
from cluster.kubelet.volumes.moving.replica import Replica
from cluster.kubelet.volumes.plugin import NotReady
from cluster.machinery.volume_moves import Move, Phase, Role, Transfer

SEEDS = range(int(os.environ.get("RAYKUBE_CASES", "12")))
SIZES = (0, 1, 5000, BLOCK_BYTES - 1, BLOCK_BYTES, BLOCK_BYTES + 1, 2 * BLOCK_BYTES + 77)
NAMES = ("a", "b", "with space", "new\nline", os.fsdecode(b"latin\xe9"), "-rf")


class Copy:
    """The two ends of a move, without the network between them."""

    def __init__(self, directory: Path, kept_free_bytes: int = 0) -> None:
        self.source, self.target = directory / "source", directory / "target"
        self.data = self.source / "data"
        self.data.mkdir(parents=True)
        self.target.mkdir()
        self.replica = Replica(str(self.target), kept_free_bytes)
        self.compared: list[bytes] = []
        self.sent_bytes = 0

    def run_pass(
        self, *, is_final: bool = False, meanwhile: Callable[[], None] = lambda: None
    ) -> list[Entry]:
        root = str(self.source)
        entries = [*reading.walk(root, reading.settled_before_ns(root), is_final=is_final)]
        outdated = self.replica.begin_pass(entries, has_single_id=id_maps.available().is_single)
        self.compared, self.sent_bytes = [entry.path for entry in outdated], 0
        meanwhile()
        for ranges in self.replica.batches(outdated):
            while ranges:
                blocks = reading.read_changes(root, ranges)
                self.replica.write(ranges, blocks)
                self.sent_bytes += sum(len(block.data) for block in blocks.changed)
                ranges = ranges[blocks.done_ranges :]
                ranges[:1] = [each.without(blocks.done_blocks) for each in ranges[:1]]
        self.replica.end_pass(outdated)
        return entries

    def finish(self) -> None:
        self.replica.finish(self.run_pass(is_final=True))


@pytest.fixture
def copy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Copy:
    monkeypatch.setattr(reading, "SETTLE_NS", 0)
    # A real sync would wait for the files of all other tests.
    monkeypatch.setattr(reading.syscalls, "syncfs", lambda _descriptor: None)
    return Copy(tmp_path)


def snapshot(root: Path) -> dict[str, Any]:
    """Describe a tree without the code under test."""
    paths = [root, *(Path(top, n) for top, ds, fs in os.walk(root) for n in (*ds, *fs))]
    files = {}
    for path in paths:
        status = path.lstat()
        content: object = path.read_bytes() if stat.S_ISREG(status.st_mode) else None
        if path.is_symlink():
            content = os.readlink(path)
        links = [str(p.relative_to(root)) for p in paths if p.lstat().st_ino == status.st_ino]
        names = os.listxattr(path, follow_symlinks=False)
        attributes = {name: os.getxattr(path, name) for name in names if name.startswith("user.")}
        metadata = status.st_mode, status.st_uid, status.st_gid, status.st_mtime_ns
        files[str(path.relative_to(root))] = metadata, content, sorted(links), attributes
    return files


def change(root: Path, generator: random.Random) -> None:
    """Do one thing that a pod could do. Many of these fail, as they would in a pod."""

    def any_path() -> Path:
        path = root / generator.choice(NAMES)
        is_directory = path.is_dir() and not path.is_symlink()
        return path / generator.choice(NAMES) if is_directory and generator.random() < 0.7 else path

    def write(path: Path) -> None:
        descriptor = os.open(path, os.O_RDWR | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK)
        with contextlib.closing(os.fdopen(descriptor, "r+b")) as file:
            size_bytes = generator.choice(SIZES)
            file.seek(generator.choice(SIZES))
            file.write(generator.choice([generator.randbytes(size_bytes), bytes(size_bytes)]))

    path, other = any_path(), any_path()
    actions: list[Callable[[], object]] = [
        *[lambda: write(path)] * 5,
        lambda: path.is_symlink() or os.truncate(path, generator.choice(SIZES)),
        lambda: path.mkdir(),
        lambda: path.unlink(),
        lambda: path.rmdir(),
        lambda: path.rename(other),
        lambda: os.link(path, other, follow_symlinks=False),
        lambda: path.symlink_to(generator.choice(["a", "missing", "../../outside"])),
        lambda: os.mkfifo(path),
        lambda: path.is_symlink() or path.chmod(generator.choice([0o700, 0o4755, 0o1777])),
        lambda: os.lchown(path, generator.randrange(3), generator.randrange(3)),
        lambda: os.setxattr(path, "user.x", generator.randbytes(3), follow_symlinks=False),
    ]
    with contextlib.suppress(OSError):
        generator.choice(actions)()


@pytest.mark.parametrize("seed", SEEDS)
def test_the_copy_equals_a_volume_that_changed_during_every_pass(
    copy: Copy, seed: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    print(f"seed {seed}")
    generator = random.Random(seed)
    monkeypatch.setattr(protocol, "RESPONSE_BYTES", generator.choice([1, 4 << 20]))
    (outside := copy.source.parent / "outside").write_text("of another pod")

    def changes() -> None:
        for _ in range(15):
            change(copy.data, generator)

    for _ in range(4):
        changes()
        copy.run_pass(meanwhile=changes)
    copy.finish()
    assert snapshot(copy.target / "data") == snapshot(copy.data)
    assert outside.read_text() == "of another pod"


def test_a_file_is_not_mistaken_for_one_that_had_its_path_during_a_pass(copy: Copy) -> None:
    for name in "ab":
        (copy.data / name).mkdir()
        (copy.data / name / "file").write_text(name)
    (copy.data / "newest").touch()
    wait_until_settled(copy)

    def swap_directories() -> None:
        for old, new in ("at", "ba", "tb"):
            (copy.data / old).rename(copy.data / new)

    copy.run_pass(meanwhile=swap_directories)
    swap_directories()
    copy.finish()
    assert snapshot(copy.target / "data") == snapshot(copy.data)


def test_sparse_files_cannot_exhaust_the_memory_of_the_target(copy: Copy) -> None:
    for number in range(5):
        with (copy.data / str(number)).open("wb") as file:
            file.truncate(1 << 40)
    with pytest.raises(MoveFailed, match="including their holes"):
        copy.run_pass()


def wait_until_settled(copy: Copy) -> None:
    newest_ns = max(path.lstat().st_ctime_ns for path in copy.data.iterdir())
    if not reading.settled_before_ns(str(copy.source)):
        pytest.skip("not applicable: the times of this file system are never trusted")
    while reading.settled_before_ns(str(copy.source)) <= newest_ns:
        pass


def test_a_later_pass_reads_only_changed_files_and_sends_only_changed_blocks(copy: Copy) -> None:
    for name in ("still", "busy"):
        (copy.data / name).write_bytes(b"x" * 8 * BLOCK_BYTES)
    wait_until_settled(copy)
    copy.run_pass()
    times = (copy.data / "busy").stat()
    with (copy.data / "busy").open("r+b") as file:
        file.write(b"y")
    os.utime(copy.data / "busy", ns=(times.st_atime_ns, times.st_mtime_ns))
    copy.finish()
    assert (copy.compared, copy.sent_bytes) == ([b"data/busy"], BLOCK_BYTES)


def test_a_write_to_a_mapped_page_that_was_already_dirty_is_copied(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(reading, "SETTLE_NS", 0)
    copy = Copy(tmp_path)
    with (copy.data / "db").open("w+b") as file:
        file.truncate(4096)
        with mmap.mmap(file.fileno(), 4096) as page:
            page[:3] = b"old"
            wait_until_settled(copy)
            copy.run_pass()
            page[:3] = b"new"
    copy.finish()
    assert (copy.target / "data/db").read_bytes()[:3] == b"new"


def test_holes_sockets_and_read_only_directories_are_kept(copy: Copy) -> None:
    with (copy.data / "sparse").open("wb") as file:
        file.seek(2 << 30)
        file.write(b"end")
    with socket.socket(socket.AF_UNIX) as server, contextlib.chdir(copy.data):
        server.bind("socket")
    (copy.data / "closed").mkdir()
    (copy.data / "closed/file").write_text("inside")
    (copy.data / "closed").chmod(0o555)
    copy.run_pass()
    copy.finish()
    sparse = (copy.target / "data/sparse").stat()
    assert (sparse.st_size, sparse.st_blocks < 4096) == ((2 << 30) + 3, True)
    assert (copy.target / "data/socket").is_socket()
    assert snapshot(copy.target / "data/closed") == snapshot(copy.data / "closed")


def test_a_directory_that_becomes_a_link_reveals_nothing_outside_the_volume(copy: Copy) -> None:
    (secrets := copy.source.parent / "secrets").mkdir()
    (secrets / "key").write_text("private")
    (copy.data / "keys").symlink_to(secrets)
    blocks = reading.read_changes(str(copy.source), [Range(b"data/keys/key", 7, 0, bytes(16))])
    assert (blocks.changed, blocks.vanished) == ((), (0,))
    with pytest.raises(MoveFailed, match="invalid path"):
        reading.read_changes(str(copy.source), [Range(b"data/../../secrets/key", 7, 0, bytes(16))])


def test_a_listing_cannot_write_through_a_link(copy: Copy) -> None:
    (copy.data / "link").symlink_to(copy.source.parent)
    entries = [*reading.walk(str(copy.source), 0, is_final=True)]
    entries.append(entries[-1]._replace(path=b"data/link/planted", mode=stat.S_IFREG))
    with pytest.raises(MoveFailed, match="inconsistent"):
        copy.replica.begin_pass(entries, has_single_id=id_maps.available().is_single)


def test_a_corrupted_block_fails_the_copy(copy: Copy) -> None:
    (copy.data / "file").write_text("content")
    entries = [*reading.walk(str(copy.source), 0, is_final=False)]
    outdated = copy.replica.begin_pass(entries, has_single_id=id_maps.available().is_single)
    [ranges] = copy.replica.batches(outdated)
    blocks = reading.read_changes(str(copy.source), ranges)
    corrupted = blocks._replace(changed=(blocks.changed[0]._replace(data=b"contest"),))
    with pytest.raises(MoveFailed, match="differs at byte 0"):
        copy.replica.write(ranges, corrupted)


def test_a_copy_that_would_cause_evictions_is_refused_before_it_starts(tmp_path: Path) -> None:
    copy = Copy(tmp_path, kept_free_bytes=1 << 60)
    (copy.data / "file").write_bytes(b"x" * (2 << 20))
    with pytest.raises(MoveFailed, match=r"needs 2 MiB.*eviction threshold"):
        copy.run_pass()
    assert not os.listdir(copy.target)


def test_nodes_that_store_owners_differently_are_refused(copy: Copy) -> None:
    entries = [*reading.walk(str(copy.source), 0, is_final=False)]
    with pytest.raises(MoveFailed, match="single user ID"):
        copy.replica.begin_pass(entries, has_single_id=not id_maps.available().is_single)


@pytest.mark.parametrize(
    ("durations_s", "expected"),
    [([1], True), ([100], False), ([100, 20], False), ([100, 20, 18], True), ([100, 150], True)],
)
def test_pods_stop_once_further_passes_gain_little(
    durations_s: list[float], expected: bool
) -> None:
    assert is_caught_up(durations_s) is expected


class Killed(BaseException):
    pass


@contextlib.contextmanager
def killed_at(step: int) -> Iterator[list[str]]:
    """Abort the block before its `step`th change of the file system. Yield the changes made."""
    changes: list[str] = []

    def counted(name: str, function: Callable[..., Any]) -> Callable[..., Any]:
        def call(*arguments: Any, **options: Any) -> Any:
            if len(changes) == step:
                raise Killed
            changes.append(name)
            return function(*arguments, **options)

        return call

    with pytest.MonkeyPatch.context() as patch, contextlib.suppress(Killed):
        for name in ("mkdir", "rmdir", "rename", "replace", "unlink", "utime"):
            patch.setattr(os, name, counted(name, getattr(os, name)))
        patch.setattr(reading.syscalls, "syncfs", lambda _descriptor: None)
        yield changes


def receive(copies: VolumeCopies, move_id: str) -> None:
    data = Path(copies.begin_receiving("v", move_id), "data")
    for name in ("", "one", "two"):
        (data / name).mkdir()
    copies.adopt("v", move_id)


def test_a_copy_counts_as_received_only_while_it_is_whole(tmp_path: Path) -> None:
    """Invariant: A node reports a copy as complete only while all of it is on disk.

    Implemented in `copies.VolumeCopies`.
    """
    for step in range(100):
        store = LocalStore(str(tmp_path / str(step)))
        copies = VolumeCopies(store)
        with killed_at(step) as changes:
            receive(copies, "m1")
            copies.discard("v", "m1")
        if copies.is_received("v", "m1"):
            assert sorted(os.listdir(store.path("v", "data"))) == ["one", "two"], changes
        with killed_at(-1):
            receive(copies, "m1")
        assert copies.is_received("v", "m1"), changes
        assert copies.discard("v", "m1")
        assert (store.held(), [*store.markers.glob("v*")]) == (set(), [])
        if len(changes) < step:
            return
    pytest.fail("the steps did not end")


@pytest.fixture
def original(tmp_path: Path) -> tuple[LocalStore, VolumeCopies]:
    store = LocalStore(str(tmp_path))
    store.make("v", 1 << 20, block=False, limited=False)
    return store, VolumeCopies(store)


def test_a_sealed_volume_serves_pods_only_after_its_move_has_failed(
    original: tuple[LocalStore, VolumeCopies],
) -> None:
    _, copies = original
    copies.seal("v", Transfer(Role.SEND, "m2", 2))
    for move in (Move(), Move(Phase.FAILED, "m1", 1), Move(Phase.STOPPING, "m2", 2)):
        with pytest.raises(NotReady):
            copies.admit("v", move)
    copies.admit("v", Move(Phase.FAILED, "m2", 2))
    assert not copies.is_sealed("v", "m2")


def test_an_outdated_volume_object_does_not_get_an_empty_volume_after_a_move(
    original: tuple[LocalStore, VolumeCopies],
) -> None:
    store, copies = original
    copies.seal("v", Transfer(Role.SEND, "m1", 1))
    assert copies.discard("v", "m1")
    assert not store.lost()
    with pytest.raises(NotReady, match="older than a move"):
        copies.admit("v", Move())
    with pytest.raises(MoveFailed, match="is missing"):
        copies.check_original("v", was_listed=False)


def test_data_that_a_move_did_not_create_is_neither_overwritten_nor_discarded(
    original: tuple[LocalStore, VolumeCopies],
) -> None:
    store, copies = original
    with pytest.raises(MoveFailed, match="already has a copy"):
        copies.begin_receiving("v", "m1")
    assert not copies.discard("v", "m1")
    assert os.path.isdir(store.path("v", "data"))


def test_a_lost_volume_does_not_move_as_an_empty_one(
    original: tuple[LocalStore, VolumeCopies],
) -> None:
    store, copies = original
    os.rmdir(store.path("v", "data"))
    with pytest.raises(MoveFailed, match="has lost its"):
        copies.check_original("v", was_listed=True)


def test_a_copy_that_a_pod_has_used_is_never_discarded(tmp_path: Path) -> None:
    store = LocalStore(str(tmp_path))
    copies = VolumeCopies(store)
    with killed_at(-1):
        receive(copies, "m1")
    copies.admit("v", Move(Phase.MOVED, "m1", 1))
    assert not copies.discard("v", "m1")
    assert sorted(os.listdir(store.path("v", "data"))) == ["one", "two"]


def test_a_copy_that_keeps_killing_its_kubelet_is_given_up(tmp_path: Path) -> None:
    copies = VolumeCopies(LocalStore(str(tmp_path)))
    for _ in range(3):
        copies.begin_receiving("v", "m1")
    with pytest.raises(MoveFailed, match="has restarted 3 times"):
        copies.begin_receiving("v", "m1")
    assert copies.discard("v", "m1")


def test_an_incomplete_copy_is_neither_used_nor_sent_on(tmp_path: Path) -> None:
    copies = VolumeCopies(LocalStore(str(tmp_path)))
    copies.begin_receiving("v", "m1")
    with pytest.raises(NotReady, match="incomplete copy"):
        copies.admit("v", Move())
    with pytest.raises(MoveFailed, match="incomplete copy"):
        copies.check_original("v", was_listed=False)


def test_only_a_volume_that_no_pod_has_used_moves_as_an_empty_one(tmp_path: Path) -> None:
    store = LocalStore(str(tmp_path))
    with pytest.raises(MoveFailed, match="is missing"):
        VolumeCopies(store).check_original("v", was_listed=True)
    VolumeCopies(store).check_original("v", was_listed=False)
    assert store.held() == {"v"}
    VolumeCopies(store).check_original("v", was_listed=True)


def test_a_volume_can_return_to_its_former_node_and_is_missed_there_if_lost(
    original: tuple[LocalStore, VolumeCopies],
) -> None:
    store, copies = original
    copies.seal("v", Transfer(Role.SEND, "m1", 1))
    copies.discard("v", "m1")
    with killed_at(-1):
        receive(copies, "m2")
    assert not copies.discard("v", "m1"), "a late order must not delete the returned volume"
    shutil.rmtree(store.path("v"))
    assert store.lost()
    assert not copies.is_received("v", "m2")


@pytest.mark.parametrize("user", ["below", "loop_devices"])
def test_a_volume_is_not_sealed_while_anything_can_write_to_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, user: str
) -> None:
    store = LocalStore(str(tmp_path))
    os.makedirs(store.path("v", "mount"))
    Path(store.path("v", "image")).touch()
    unmounted: list[str] = []
    monkeypatch.setattr(mounting, "unmount", unmounted.append)
    monkeypatch.setattr(mounting, "loop_devices", lambda _image: [])
    monkeypatch.setattr(mounting, user, lambda _path: ["the user"])
    with pytest.raises(OSError, match=r"^the user (is )?still"):
        VolumeCopies(store).seal("v", Transfer(Role.SEND, "m1", 1))
    assert not VolumeCopies(store).is_sealed("v", "m1")
    assert unmounted == [store.path("v", "mount")]
    if user == "loop_devices":
        assert not os.path.exists(store.path("v", "mount")), "other namespaces would keep it"


def test_a_move_id_cannot_name_another_file(tmp_path: Path) -> None:
    with pytest.raises(MoveFailed, match="invalid move ID"):
        VolumeCopies(LocalStore(str(tmp_path))).begin_receiving("v", "../m1")


def test_each_state_is_on_disk_before_it_is_reported(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def sync(path: str, _call: object = None) -> None:
        """Record the names that a directory has on disk."""
        if os.path.isdir(path):
            durable[Path(path).name] = sorted(os.listdir(path))
        if _call is reading.syscalls.syncfs:
            durable["all files"] = sorted(os.listdir(path))

    durable: dict[str, list[str]] = {}
    monkeypatch.setattr(state_files, "sync", sync)
    copies = VolumeCopies(LocalStore(str(tmp_path)))
    receive(copies, "m1")
    assert (durable["all files"], durable["v"]) == (["incoming"], ["data"])
    assert durable["created-volumes"] == ["v", "v_received_m1"]
    copies.admit("v", Move(Phase.MOVED, "m1", 1))
    assert durable["created-volumes"] == ["v"]
    copies.seal("v", Transfer(Role.SEND, "m2", 2))
    assert durable["created-volumes"] == ["v", "v_sealed_2_m2"]


def test_a_file_that_was_absent_during_a_pass_is_copied_by_the_next(copy: Copy) -> None:
    (copy.data / "directory").mkdir()
    (copy.data / "directory/file").write_text("content")
    (copy.data / "newest").touch()
    wait_until_settled(copy)
    copy.run_pass(meanwhile=lambda: (copy.data / "directory").rename(copy.data / "hidden"))
    (copy.data / "hidden").rename(copy.data / "directory")
    copy.finish()
    assert (copy.target / "data/directory/file").read_text() == "content"


@pytest.mark.parametrize(
    ("tamper", "text"),
    [
        (lambda data: (data / "extra").touch(), "'data/extra' differs"),
        (lambda data: os.truncate(data / "file", 1), "'data/file' differs"),
    ],
)
def test_a_copy_that_differs_from_its_listing_is_not_finished(
    copy: Copy, tamper: Callable[[Path], None], text: str
) -> None:
    (copy.data / "file").write_text("content")
    entries = copy.run_pass(is_final=True)
    tamper(copy.target / "data")
    with pytest.raises(MoveFailed, match=text):
        copy.replica.finish(entries)


def test_a_write_during_the_last_pass_fails_the_copy(copy: Copy) -> None:
    (copy.data / "file").write_text("content")
    entries = copy.run_pass(is_final=True, meanwhile=(copy.data / "file").unlink)
    with pytest.raises(MoveFailed, match="changed although no pod uses the volume"):
        copy.replica.finish(entries)


def test_a_later_pass_needs_space_only_for_its_growth(
    copy: Copy, monkeypatch: pytest.MonkeyPatch
) -> None:
    (copy.data / "file").write_bytes(b"x" * (1 << 20))
    copy.run_pass()
    monkeypatch.setattr(shutil, "disk_usage", lambda _path: SimpleNamespace(free=0))
    copy.run_pass()
    (copy.data / "more").write_bytes(b"x" * (1 << 20))
    with pytest.raises(MoveFailed, match="needs 1 MiB, but the target's disk has 0 MiB"):
        copy.run_pass()


@pytest.mark.parametrize(
    ("fields", "text"),
    [
        ({"uid": 5000}, "owner 5000:0 .* is not mapped"),
        ({"gid": 5000}, "owner 0:5000 .* is not mapped"),
        ({"path": b"image"}, "needs loop devices"),
        ({"path": b"data"}, "inconsistent"),
        ({"same_as": b"../outside"}, "inconsistent"),
        ({"path": b"other"}, "invalid path"),
    ],
)
def test_a_listing_that_the_target_cannot_store_is_refused(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, fields: dict[str, Any], text: str
) -> None:
    some_ids = id_maps.IdMaps(((0, 0, 1000),), ((0, 0, 1000),))
    monkeypatch.setattr(id_maps, "available", lambda: some_ids)
    monkeypatch.setattr(mounting, "can_loop", lambda: False)
    copy = Copy(tmp_path)
    (copy.data / "file").touch()
    listing = reading.walk(str(copy.source), 0, is_final=True)
    directory, file = (each._replace(uid=0, gid=0) for each in listing)
    with pytest.raises(MoveFailed, match=text):
        copy.replica.begin_pass([directory, file._replace(**fields)], has_single_id=False)
    assert not os.listdir(copy.target)


def test_a_file_that_shrinks_and_regains_its_content_is_copied_whole(copy: Copy) -> None:
    (file := copy.data / "file").write_text("content")
    copy.run_pass()
    os.truncate(file, 3)
    copy.run_pass(meanwhile=file.unlink)
    file.write_text("content")
    copy.finish()
    assert (copy.target / "data/file").read_text() == "content"


def test_blocks_that_have_not_changed_are_not_sent_again(copy: Copy) -> None:
    for last_byte in (b"a", b"b"):
        (copy.data / "file").write_bytes(b"x" * BLOCK_BYTES + b"y" * BLOCK_BYTES + last_byte)
        copy.run_pass()
    assert copy.sent_bytes == 1
    (copy.data / "file").touch()
    copy.run_pass()
    assert copy.sent_bytes == 0


@pytest.mark.parametrize(
    ("files", "blocks", "lengths"),
    [(129, 1, [128, 1]), (1, 1025, [1024, 1]), (3, 512, [1024, 512])],
)
def test_a_request_has_a_limited_size(
    copy: Copy, files: int, blocks: int, lengths: list[int]
) -> None:
    for number in range(files):
        with (copy.data / str(number)).open("wb") as file:
            file.truncate(blocks * BLOCK_BYTES)
    entries = [*reading.walk(str(copy.source), 0, is_final=False)]
    outdated = copy.replica.begin_pass(entries, has_single_id=id_maps.available().is_single)
    batches = copy.replica.batches(outdated)
    assert [sum(each.length for each in batch) for batch in batches] == lengths


def test_only_its_node_can_write_to_the_directory_of_a_volume(tmp_path: Path) -> None:
    store = LocalStore(str(tmp_path))
    store.make("made", 1 << 20, block=False, limited=False)
    VolumeCopies(store).check_original("unused", was_listed=False)
    VolumeCopies(store).begin_receiving("received", "m1")
    (tmp_path / "expected").mkdir(0o755)  # The umask applies to all of these.
    modes = {os.stat(store.path(handle)).st_mode for handle in store.held()}
    assert modes == {(tmp_path / "expected").stat().st_mode}


def test_a_read_only_volume_stays_read_only_when_its_copy_is_adopted(tmp_path: Path) -> None:
    store = LocalStore(str(tmp_path))
    copies = VolumeCopies(store)
    Path(copies.begin_receiving("v", "m1"), "data").mkdir(0o500)
    with killed_at(-1):
        copies.adopt("v", "m1")
    assert stat.S_IMODE(os.stat(store.path("v", "data")).st_mode) == 0o500


def test_a_tree_that_a_pod_has_deleted_disappears_from_the_copy(copy: Copy) -> None:
    (copy.data / "a/b").mkdir(parents=True)
    copy.run_pass()
    shutil.rmtree(copy.data / "a")
    copy.finish()
    assert os.listdir(copy.target / "data") == []


def test_a_second_name_of_a_link_does_not_become_a_name_of_its_destination(copy: Copy) -> None:
    (outside := copy.source.parent / "outside").write_text("of another pod")
    (copy.data / "a").symlink_to(outside)
    os.link(copy.data / "a", copy.data / "b", follow_symlinks=False)
    (copy.data / "file").write_text("content")
    copy.finish()
    assert outside.stat().st_nlink == 1
    assert str(copy.target / "data/file") not in open_files(Path("/proc/self"))


def test_a_block_that_gets_the_former_content_of_its_neighbour_is_copied(copy: Copy) -> None:
    for blocks in ("xy", "zy", "zx"):
        (copy.data / "file").write_text("".join(each * BLOCK_BYTES for each in blocks))
        copy.run_pass()
    assert (copy.target / "data/file").read_bytes() == (copy.data / "file").read_bytes()
