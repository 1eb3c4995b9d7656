"""Volumes on a node's disk: types, ownership, subpaths, hostile content and cleanup."""

from __future__ import annotations

import asyncio
import os
import shutil
import stat
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import pytest
from bound_claims import BoundClaim, claim_volume
from patience import eventually

from actors import state_files
from actors.state_files import DamagedFile
from cluster.engine.interface.containers import Mount
from cluster.engine.sandboxes import pod_directories
from cluster.engine.system import host_mounts
from cluster.kubelet.containers.environment import ConfigError
from cluster.kubelet.host.node_paths import NodePaths
from cluster.kubelet.pods import tokens
from cluster.kubelet.volumes import claims, mounting, ownership, projected_files, sub_paths
from cluster.kubelet.volumes.local_store import LocalStore, detach_all
from cluster.kubelet.volumes.local_volume_reporter import LocalVolumeReporter
from cluster.kubelet.volumes.manager import NotMounted, VolumeManager
from cluster.kubelet.volumes.plugin import NotReady, VolumeSpec
from cluster.kubelet.volumes.plugins.empty_dir import EmptyDir
from cluster.kubelet.volumes.plugins.host_path import HostPath, Local
from cluster.machinery import local_volumes


def pod(*volumes: dict[str, Any], uid: str = "u", **spec: Any) -> dict[str, Any]:
    metadata = {"name": "p", "namespace": "ns", "uid": uid}
    return {"metadata": metadata, "spec": {"volumes": list(volumes), "containers": [], **spec}}


def mount(manager: VolumeManager, obj: Any, **entry: Any) -> Mount:
    container = {"name": "main", "volumeMounts": [{"name": "v", "mountPath": "/m", **entry}]}
    (found,) = manager.mounts(obj, container, {"N": "n"})
    return found


@pytest.fixture
def manager(tmp_path: Path) -> Iterator[VolumeManager]:
    made = fresh(tmp_path)
    yield made
    for uid in os.listdir(tmp_path / "pods") if (tmp_path / "pods").exists() else ():
        asyncio.run(fresh(tmp_path).tear_down(uid))
        pod_directories.remove(str(tmp_path / "pods" / uid))  # The runtime does this for a kubelet.
    assert not mounting.below(str(tmp_path))


def fresh(folder: Path, api: Any = None) -> VolumeManager:
    """Return a volume manager like that of a newly started kubelet."""
    plugins = [HostPath(NodePaths(str(folder))), EmptyDir({"memory": "1Gi"}), Local()]
    return VolumeManager(str(folder), {"memory": "1Gi"}, plugins, api)


def set_up(manager: VolumeManager, obj: Any) -> None:
    asyncio.run(manager.set_up(obj, {}))


def test_sub_paths_are_created_inside_their_volume_and_cannot_escape(
    manager: VolumeManager, tmp_path: Path
) -> None:
    """Invariant: A subPath never escapes its volume, even if files change concurrently.

    Implemented in `sub_paths.resolve`, `sub_paths.open_inside`.
    """
    obj = pod({"name": "v", "emptyDir": {}})
    set_up(manager, obj)
    root = tmp_path / "pods/u/volumes/emptyDir/v"
    os.symlink("/etc", root / "out")
    os.symlink("../../../../..", root / "up")
    assert os.path.samefile(mount(manager, obj, subPathExpr="$(N)/x").source, root / "n/x")
    for bad in ("..", "a/../..", "/etc", "out/passwd", "out", "up"):
        with pytest.raises(ConfigError, match=r"escapes the volume|must not be absolute"):
            mount(manager, obj, subPath=bad)


@pytest.mark.needs("mounts")
def test_secrets_are_in_memory_until_the_pod_is_removed(manager: VolumeManager) -> None:
    obj = pod({"name": "v", "secret": {"secretName": "s"}})
    for value in ("YQ==", "Yg=="):
        asyncio.run(manager.set_up(obj, {("secrets", "s"): {"data": {"key": value}}}))
    source = mount(manager, obj).source
    assert [kind for point, kind in host_mounts.mounts() if point == source] == ["tmpfs"]
    assert Path(source, "key").read_text() == "b"
    asyncio.run(manager.tear_down("u"))
    assert os.listdir(source) == []


def test_an_empty_dir_is_removed_however_deep_its_directories_are(
    manager: VolumeManager, tmp_path: Path
) -> None:
    set_up(manager, pod({"name": "v", "emptyDir": {}}))
    root = tmp_path / "pods/u/volumes/emptyDir/v"
    for depth in range(1, 1500):
        os.mkdir(str(root) + "/a" * depth)
    asyncio.run(manager.tear_down("u"))
    assert not root.exists()


def test_sub_paths_are_as_accessible_as_their_volume(
    manager: VolumeManager, tmp_path: Path
) -> None:
    obj = pod({"name": "v", "emptyDir": {}})
    set_up(manager, obj)
    root = tmp_path / "pods/u/volumes/emptyDir/v"
    root.chmod(0o2770)
    mount(manager, obj, subPath="a/b")
    assert {(root / part).stat().st_mode & 0o7777 for part in ("a", "a/b")} == {0o2770}


def test_kubelet_directories_in_a_host_path_map_to_the_node_of_the_pod(
    manager: VolumeManager, tmp_path: Path
) -> None:
    plugins = {"path": "/var/lib/kubelet/plugins/d", "type": "DirectoryOrCreate"}
    obj = pod({"name": "v", "hostPath": plugins})
    set_up(manager, obj)
    assert mount(manager, obj).source == str(tmp_path / "plugins/d")


def test_links_inside_a_volume_may_be_followed_and_files_mounted(
    manager: VolumeManager, tmp_path: Path
) -> None:
    obj = pod({"name": "v", "emptyDir": {}})
    set_up(manager, obj)
    root = tmp_path / "pods/u/volumes/emptyDir/v"
    (root / "inner").mkdir()
    (root / "inner/file").write_text("x")
    os.symlink("inner", root / "inside")
    assert Path(mount(manager, obj, subPath="inside/file").source).read_text() == "x"


def test_only_files_of_a_volume_are_read(manager: VolumeManager, tmp_path: Path) -> None:
    obj = pod({"name": "v", "emptyDir": {}})
    set_up(manager, obj)
    root = tmp_path / "pods/u/volumes/emptyDir/v"
    (root / "file").write_text("x")
    os.mkfifo(root / "pipe")
    os.symlink("/etc/passwd", root / "out")
    assert manager.read(obj, "v", "file") == "x"
    for bad in ("pipe", "out", "../v"):
        with pytest.raises(ConfigError):
            manager.read(obj, "v", bad)
    with pytest.raises(OSError, match="No such file"):
        manager.read(obj, "v", "none")


def test_a_symlink_created_after_the_check_is_rejected(tmp_path: Path) -> None:
    volume, secret = tmp_path / "volume", tmp_path / "secret"
    (volume / "a/b").mkdir(parents=True)
    (secret / "b").mkdir(parents=True)
    path = sub_paths.resolve(str(volume), "a/b", "v")
    (volume / "a").rename(volume / "moved")
    os.symlink(secret, volume / "a")
    with pytest.raises(ConfigError, match="became a link"):
        sub_paths.open_inside(str(volume), path)


def test_an_opened_sub_path_stays_the_checked_one(tmp_path: Path) -> None:
    volume, secret = tmp_path / "volume", tmp_path / "secret"
    for folder in (volume / "a", secret):
        folder.mkdir(parents=True)
        (folder / "name").write_text(folder.name)
    descriptor = sub_paths.open_inside(str(volume), sub_paths.resolve(str(volume), "a", "v"))
    try:
        (volume / "a").rename(volume / "moved")
        os.symlink(secret, volume / "a")
        assert Path(f"/proc/self/fd/{descriptor}/name").read_text() == "a"
    finally:
        os.close(descriptor)


@pytest.mark.needs("mounts")
def test_a_replaced_sub_path_is_remounted(tmp_path: Path) -> None:
    place = str(tmp_path / "place")

    def bound(text: str) -> str:
        (tmp_path / "new").write_text(text)
        os.replace(tmp_path / "new", tmp_path / "part")
        descriptor = sub_paths.open_inside(str(tmp_path), str(tmp_path / "part"))
        for _ in range(2):
            sub_paths.bind(descriptor, place)
        os.close(descriptor)
        return Path(place).read_text()

    assert [bound("one"), bound("two")] == ["one", "two"]
    assert mounting.below(place) == [place]
    mounting.unmount(place)


@pytest.mark.needs("mounts")
def test_a_memory_empty_dir_uses_the_smallest_limit(manager: VolumeManager, tmp_path: Path) -> None:
    limits = [{"name": "c", "resources": {"limits": {"memory": "4Mi"}}}]
    small = pod({"name": "v", "emptyDir": {"medium": "Memory", "sizeLimit": "1Mi"}}, uid="a")
    by_pod = pod({"name": "v", "emptyDir": {"medium": "Memory"}}, uid="b", containers=limits)
    for obj, size in ((small, 1 << 20), (by_pod, 4 << 20)):
        set_up(manager, obj)
        found = os.statvfs(mount(manager, obj).source)
        assert found.f_blocks * found.f_frsize == size
        with pytest.raises(OSError, match="No space left"):
            Path(mount(manager, obj).source, "x").write_bytes(b"x" * (size + 1))


@pytest.mark.usefixtures("manager")  # for its cleanup
def test_volumes_of_an_earlier_kubelet_are_found_and_torn_down(tmp_path: Path) -> None:
    """Invariant: A pod's mounts are recorded before they are made, so that the next kubelet can
    undo them.

    Implemented in `placements.Placements`, `manager.VolumeManager.tear_down`.
    """
    obj = pod({"name": "v", "emptyDir": {"medium": "Memory"}})
    set_up(fresh(tmp_path), obj)
    source = Path(mount(fresh(tmp_path), obj).source)
    (source / "kept").write_text("x")
    set_up(fresh(tmp_path), obj)
    assert (source / "kept").read_text() == "x"
    asyncio.run(fresh(tmp_path).tear_down("u"))
    assert not source.exists()
    assert not mounting.below(str(tmp_path))


@pytest.mark.needs("mounts")
@pytest.mark.parametrize(
    ("user", "group", "mode", "owners"),
    [
        (1000, None, 0o600, (1000, 0)),
        (None, 10000, 0o640, (0, 10000)),
        (1000, 10000, 0o640, (1000, 10000)),
        (None, None, 0o644, (0, 0)),
    ],
)
def test_a_token_is_owned_by_the_user_and_group_of_the_pod(
    tmp_path: Path,
    user: int | None,
    group: int | None,
    mode: int,
    owners: tuple[int, int],
    request: pytest.FixtureRequest,
) -> None:
    request.addfinalizer(lambda: mounting.unmount(str(tmp_path)))
    token = {"path": "token", "expirationSeconds": 3600}
    volume = {"name": "v", "projected": {"sources": [{"serviceAccountToken": token}]}}
    obj = pod(volume, securityContext={"runAsUser": user, "fsGroup": group})
    obj["spec"]["containers"] = [{"name": "c"}]
    answer = {tokens.reference(token): {"status": {"token": "text"}}}
    places = set()
    for _ in range(2):
        projected_files.bring_up_to_date(obj, volume, str(tmp_path / "v"), answer, {})
        places.add(os.readlink(tmp_path / "v/..data"))
        found = (tmp_path / "v/token").stat()
        assert (stat.S_IMODE(found.st_mode), (found.st_uid, found.st_gid)) == (mode, owners)
    assert len(places) == 1, "it was written once"


@pytest.mark.needs("mounts")
def test_the_files_of_a_volume_belong_to_the_group_and_links_are_not_followed(
    tmp_path: Path,
) -> None:
    root, outside = tmp_path / "v", tmp_path / "outside"
    (root / "d").mkdir(parents=True)
    (root / "d/f").write_text("x")
    (root / "d/f").chmod(0o600)
    outside.write_text("x")
    outside.chmod(0o600)
    os.symlink(outside, root / "link")
    ownership.give(str(root), 4321, "Always")
    file, folder = os.stat(root / "d/f"), os.stat(root / "d")
    assert (file.st_gid, oct(file.st_mode & 0o7777)) == (4321, "0o660")
    assert (folder.st_gid, oct(folder.st_mode & 0o7770)) == (4321, "0o2770")
    assert (os.stat(outside).st_gid, outside.stat().st_mode & 0o777) == (os.getgid(), 0o600)


@pytest.mark.needs("mounts")
def test_on_root_mismatch_leaves_a_volume_that_is_owned_already(tmp_path: Path) -> None:
    root = tmp_path / "v"
    root.mkdir()
    ownership.give(str(root), 4321, "OnRootMismatch")
    (root / "new").write_text("x")
    os.chown(root / "new", -1, 0)
    ownership.give(str(root), 4321, "OnRootMismatch")
    assert os.stat(root / "new").st_gid == 0
    ownership.give(str(root), 4321, "Always")
    assert os.stat(root / "new").st_gid == 4321


def test_host_paths_must_match_their_type(manager: VolumeManager, tmp_path: Path) -> None:
    (tmp_path / "file").write_text("")
    for name, kind, problem in (
        ("file", "Directory", "not a directory"),
        ("file", "Socket", "not a socket"),
        ("file", "BlockDevice", "not a block device"),
        ("none", "File", "does not exist"),
    ):
        volume = {"name": "v", "hostPath": {"path": str(tmp_path / name), "type": kind}}
        with pytest.raises(NotMounted, match=problem):
            set_up(manager, pod(volume, uid=name + kind))
    made = {"name": "v", "hostPath": {"path": str(tmp_path / "d"), "type": "DirectoryOrCreate"}}
    set_up(manager, pod(made))
    assert (tmp_path / "d").is_dir()


def test_a_volume_of_an_unknown_kind_says_so(manager: VolumeManager) -> None:
    with pytest.raises(NotMounted, match="cephfs not supported"):
        set_up(manager, pod({"name": "v", "cephfs": {"monitors": ["m"]}}))


@pytest.mark.parametrize("handle", ["../x", "a/b", "..", "", "a..b", "/etc"])
def test_volume_handles_cannot_name_other_directories(tmp_path: Path, handle: str) -> None:
    with pytest.raises(ConfigError, match="is not one of"):
        LocalStore(str(tmp_path)).remove(handle)


@pytest.mark.parametrize("lost", ["local-volumes/pvc-1/data", "local-volumes"])
def test_a_lost_local_volume_is_empty_again_only_on_request(tmp_path: Path, lost: str) -> None:
    store, marker = LocalStore(str(tmp_path)), tmp_path / "created-volumes/pvc-1"
    make = partial(store.make, "pvc-1", 1 << 20, block=False, limited=False)
    make()
    shutil.rmtree(tmp_path / lost)
    with pytest.raises(DamagedFile, match=f"remove {marker}") as refusal:
        make()
    assert store.lost() == [str(refusal.value)]
    marker.unlink()
    make()
    assert store.lost() == []


@pytest.mark.parametrize(("block", "content"), [(True, b""), (False, bytes(4096))])
def test_a_damaged_image_is_never_formatted_again(
    tmp_path: Path, block: bool, content: bytes
) -> None:
    image = tmp_path / "local-volumes/pvc-1/image"
    image.parent.mkdir(parents=True)
    image.write_bytes(content)
    with pytest.raises(DamagedFile, match="is damaged: put back a copy"):
        LocalStore(str(tmp_path)).make("pvc-1", 8 << 20, block=block, limited=True)
    assert image.read_bytes() == content


def test_other_files_next_to_local_volumes_do_not_keep_a_node_from_stopping(tmp_path: Path) -> None:
    for name in ("pvc-1", "lost+found", "pvc-1_copy"):
        (tmp_path / "local-volumes" / name).mkdir(parents=True)
    detach_all(str(tmp_path))
    assert LocalStore(str(tmp_path)).held() == {"pvc-1"}


@pytest.mark.needs("mounts")
def test_a_released_volume_is_removed_only_when_nothing_is_mounted_in_it(tmp_path: Path) -> None:
    store, client = LocalStore(str(tmp_path)), mock.AsyncMock()
    store.make("pvc-1", 1 << 20, block=False, limited=False)
    foreign, target = tmp_path / "foreign", Path(store.path("pvc-1", "data", "disk"))
    foreign.mkdir()
    target.mkdir()
    (foreign / "file").write_text("kept")
    annotations = dict.fromkeys((local_volumes.HELD, local_volumes.RELEASED), "pvc-1,../foreign")
    node = {"metadata": {"annotations": annotations}}
    mounting.run("mount", "--bind", str(foreign), str(target))
    try:
        assert not asyncio.run(LocalVolumeReporter(client, "n", store).follow(node, set))
    finally:
        mounting.unmount(str(target))
    assert store.held() == {"pvc-1"}
    assert asyncio.run(LocalVolumeReporter(client, "n", store).follow(node, set))
    assert (store.held(), (foreign / "file").read_text()) == (set(), "kept")


@pytest.mark.parametrize(
    ("change", "reason"),
    [
        (lambda api: api.volume["spec"]["claimRef"].update(uid="other"), "not bound to this claim"),
        (lambda api: api.volume["spec"].pop("claimRef"), "not bound to this claim"),
        (lambda api: api.claim["metadata"].pop("annotations"), '"data" is not bound'),
        (lambda api: api.claim["metadata"].update(deletionTimestamp="now"), "being deleted"),
    ],
)
def test_a_pod_gets_only_the_volume_that_is_bound_to_its_claim(change: Any, reason: str) -> None:
    api: Any = BoundClaim()
    assert asyncio.run(claims.find(api, pod(), claim_volume())) == (api.claim, api.volume)
    change(api)
    with pytest.raises(NotReady, match=reason):
        asyncio.run(claims.find(api, pod(), claim_volume()))


def test_an_ephemeral_volume_never_uses_the_claim_of_another_pod() -> None:
    api: Any = BoundClaim()
    api.claim["metadata"]["ownerReferences"] = [{"uid": "u", "controller": True}]
    volume = {"name": "v", "ephemeral": {"volumeClaimTemplate": {}}}
    assert asyncio.run(claims.find(api, pod(), volume)) == (api.claim, api.volume)
    with pytest.raises(NotReady, match="was not created for this pod"):
        asyncio.run(claims.find(api, pod(uid="other"), volume))


def test_a_local_volume_without_loop_devices_is_a_directory(tmp_path: Path) -> None:
    store = LocalStore(str(tmp_path))
    store.make("pvc-1", 1 << 20, block=False, limited=False)
    (tmp_path / "local-volumes/pvc-1/mount/x").write_text("x")
    assert store.grow("pvc-1", 2 << 20, block=False) is None
    assert store.held() == {"pvc-1"}
    store.remove("pvc-1")
    assert store.held() == set()


@pytest.mark.needs("loop-devices")
def test_a_local_volume_is_a_file_system_of_its_size_that_grows(tmp_path: Path) -> None:
    store = LocalStore(str(tmp_path))
    try:
        store.make("pvc-1", 8 << 20, block=False, limited=True)
        place = Path(store.mount_point("pvc-1", block=False))
        assert list(place.iterdir()) == []
        with pytest.raises(OSError, match="No space left"):
            (place / "x").write_bytes(b"x" * (8 << 20))
        (place / "x").write_bytes(b"kept")
        if mounting.can_grow_mounted():
            store.grow("pvc-1", 32 << 20, block=False)
        else:
            with pytest.raises(OSError, match="cannot grow"):
                store.grow("pvc-1", 32 << 20, block=False)
            store.leave("pvc-1")
            image = store.path("pvc-1", "image")
            # Containers that start meanwhile have copies of the mount for a moment.
            eventually(lambda: not mounting.loop_devices(image))
            store.make("pvc-1", 32 << 20, block=False, limited=True)
        (place / "y").write_bytes(b"y" * (16 << 20))
        assert (place / "x").read_bytes() == b"kept"
    finally:
        store.remove("pvc-1")
    assert not mounting.below(str(tmp_path))


@pytest.mark.needs("loop-devices")
def test_a_block_device_stays_attached_until_the_node_is_removed(tmp_path: Path) -> None:
    store = LocalStore(str(tmp_path))
    store.make("pvc-1", 8 << 20, block=True, limited=True)
    device = os.path.realpath(store.mount_point("pvc-1", block=True))
    with open(device, "r+b") as file:
        file.write(b"hello")
    store.make("pvc-1", 8 << 20, block=True, limited=True)
    assert os.path.realpath(store.mount_point("pvc-1", block=True)) == device
    detach_all(str(tmp_path))
    image = store.path("pvc-1", "image")
    assert not mounting.loop_devices(image)
    assert Path(image).read_bytes()[:5] == b"hello"
    store.remove("pvc-1")


@pytest.mark.needs("mounts")
def test_removing_a_pod_directory_does_not_descend_into_mounts(
    manager: VolumeManager, tmp_path: Path
) -> None:
    """To protect volume data, an unknown mount stops the removal.

    Invariant: Removing a pod's directory never deletes a volume's data.

    Implemented in `manager.VolumeManager.tear_down`.
    """
    place, data = tmp_path / "pods/u/volumes/x", tmp_path / "data"
    place.mkdir(parents=True)
    data.mkdir()
    mounting.bind(str(data), str(place))
    try:
        with pytest.raises(OSError, match="still mounted"):
            asyncio.run(manager.tear_down("u"))
    finally:
        mounting.unmount(str(place))
    assert str(place) not in [point for point, _ in host_mounts.mounts()]


@pytest.mark.needs("loop-devices")
def test_a_device_of_a_local_volume_is_formatted_once_and_mounted_for_each_pod(
    tmp_path: Path,
) -> None:
    image, plugin = tmp_path / "image", Local()
    with image.open("wb") as file:
        file.truncate(16 << 20)
    device = mounting.attach_loop(str(image))

    async def written(pod_name: str) -> str:
        source = {"local": {"path": device}, "volumeMode": "Filesystem"}
        folder = str(tmp_path / pod_name)
        volume = {"metadata": {"name": "pv"}}
        wanted = VolumeSpec({"metadata": {"uid": pod_name}}, "v", source, folder, volume=volume)
        placed = plugin.plan(wanted)
        await plugin.set_up(wanted, placed)
        with (Path(placed.path) / "pods").open("a+") as seen:
            seen.write(pod_name)
            seen.seek(0)
            found = seen.read()
        await plugin.tear_down(placed, last=True)
        return found

    try:
        assert [asyncio.run(written(name)) for name in ("a", "b")] == ["a", "ab"]
        assert not mounting.below(str(tmp_path))
    finally:
        mounting.run("losetup", "--detach", device)


def test_a_pods_own_volume_may_be_relabelled_but_not_a_host_path(
    manager: VolumeManager, tmp_path: Path
) -> None:
    own = pod({"name": "v", "emptyDir": {}})
    shared = pod({"name": "v", "hostPath": {"path": str(tmp_path)}}, uid="other")
    for each in (own, shared):
        asyncio.run(manager.set_up(each, {}))
    assert mount(manager, own).relabel
    assert not mount(manager, shared).relabel


@pytest.mark.parametrize("kind", ["hostPath", "local"])
def test_a_read_only_claim_is_mounted_read_only(tmp_path: Path, kind: str) -> None:
    volumes = fresh(tmp_path, BoundClaim(**{kind: {"path": str(tmp_path)}}))
    obj = pod(claim_volume(readOnly=True))
    set_up(volumes, obj)
    assert mount(volumes, obj).read_only


def test_a_deleted_claim_is_usable_while_it_is_protected(tmp_path: Path) -> None:
    api, obj = BoundClaim(hostPath={"path": str(tmp_path)}), pod(claim_volume())
    api.claim["metadata"]["deletionTimestamp"] = "2026-01-01T00:00:00Z"
    volumes = fresh(tmp_path, api)
    with pytest.raises(NotMounted, match="is being deleted"):
        set_up(volumes, obj)
    api.claim["metadata"]["finalizers"] = ["kubernetes.io/pvc-protection"]
    set_up(volumes, obj)
    assert mount(volumes, obj).source == str(tmp_path)


@pytest.mark.parametrize(
    ("mode", "field"), [("Block", "volumeMounts"), ("Filesystem", "volumeDevices")]
)
def test_a_volume_is_used_only_in_its_own_mode(tmp_path: Path, mode: str, field: str) -> None:
    volumes = fresh(tmp_path, BoundClaim(local={"path": str(tmp_path)}, volumeMode=mode))
    with pytest.raises(NotMounted, match=f"has volumeMode {mode}, but is specified in {field}"):
        set_up(volumes, pod(claim_volume(), containers=[{field: [{"name": "v"}]}]))


def test_a_failing_volume_does_not_hold_back_the_others(
    manager: VolumeManager, tmp_path: Path
) -> None:
    broken = {"name": "broken", "hostPath": {"path": str(tmp_path / "none"), "type": "File"}}
    item = {"path": "name", "fieldRef": {"fieldPath": "metadata.name"}}
    obj = pod(broken, {"name": "v", "downwardAPI": {"items": [item]}})
    with pytest.raises(NotMounted, match='"broken"'):
        set_up(manager, obj)
    assert Path(mount(manager, obj).source, "name").read_text() == "p"


def test_a_volume_inside_a_projected_volume_keeps_its_mount_point(manager: VolumeManager) -> None:
    labels = {"path": "labels", "fieldRef": {"fieldPath": "metadata.labels"}}
    obj = pod(
        {"name": "outer", "downwardAPI": {"items": [labels]}}, {"name": "inner", "emptyDir": {}}
    )
    entries = [{"name": "inner", "mountPath": "/m/a/b"}, {"name": "outer", "mountPath": "/m/"}]
    set_up(manager, obj)
    outer, _ = manager.mounts(obj, {"name": "main", "volumeMounts": entries}, {})
    obj["metadata"]["labels"] = {"new": "label"}
    set_up(manager, obj)
    assert "new" in Path(outer.source, "labels").read_text()
    assert Path(outer.source, "a/b").is_dir()


def test_a_volume_that_is_a_directory_stays_one_when_its_node_gains_loop_devices(
    tmp_path: Path,
) -> None:
    store = LocalStore(str(tmp_path))
    store.make("pvc-1", 1 << 20, block=False, limited=False)
    place = Path(store.mount_point("pvc-1", block=False))
    assert stat.S_IMODE(place.stat().st_mode) == 0o777
    (place / "file").write_text("kept")
    place.chmod(0o750)
    store.make("pvc-1", 1 << 20, block=False, limited=True)
    assert ((place / "file").read_text(), stat.S_IMODE(place.stat().st_mode)) == ("kept", 0o750)


@pytest.fixture
def devices(monkeypatch: pytest.MonkeyPatch) -> mock.Mock:
    """Replace the programs that manage loop devices, which most hosts of tests lack."""
    devices = mock.Mock()
    mounted: set[str] = set()

    def mount_image(_image: str, target: str) -> None:
        mounted.add(target)
        Path(target, "lost+found").mkdir(exist_ok=True)

    devices.mount_image.side_effect = mount_image
    devices.attach_loop.return_value = "/dev/loop7"
    for name in ("run", "mount_image", "attach_loop", "detach_loops", "grow_image", "grow_device"):
        monkeypatch.setattr(mounting, name, getattr(devices, name))
    monkeypatch.setattr(mounting, "can_loop", lambda: True)
    monkeypatch.setattr(mounting, "formatted_bytes", os.path.getsize)
    monkeypatch.setattr(mounting, "is_mounted", mounted.__contains__)
    monkeypatch.setattr(mounting, "unmount", mounted.discard)
    return devices


def calls_of(devices: mock.Mock) -> list[str]:
    names = [name for name, _, _ in devices.mock_calls]
    devices.reset_mock()
    return names


def test_a_file_system_is_formatted_once_and_resized_only_while_unmounted(
    tmp_path: Path, devices: mock.Mock
) -> None:
    store = LocalStore(str(tmp_path))
    make = partial(store.make, "pvc-1", 8 << 20, block=False, limited=True)
    place = Path(store.mount_point("pvc-1", block=False))
    make()
    assert calls_of(devices) == ["run", "grow_image", "mount_image"]
    assert (os.listdir(place), stat.S_IMODE(place.stat().st_mode)) == ([], 0o777)
    make()
    assert calls_of(devices) == []
    (place / "file").touch()
    place.chmod(0o750)
    store.leave("pvc-1")
    make()
    assert calls_of(devices) == ["grow_image", "mount_image"]
    assert stat.S_IMODE(place.stat().st_mode) == 0o750
    assert store.grow("pvc-1", 8 << 20, block=False) == 8 << 20
    detach_all(str(tmp_path))
    assert calls_of(devices) == ["grow_image"]
    store.mount_again("pvc-1", f"{tmp_path}/second/place")
    assert calls_of(devices) == ["mount_image"]


def test_a_block_volume_is_never_formatted_and_keeps_its_content(
    tmp_path: Path, devices: mock.Mock, monkeypatch: pytest.MonkeyPatch
) -> None:
    store = LocalStore(str(tmp_path))
    image, link = Path(store.path("pvc-1", "image")), store.mount_point("pvc-1", block=True)
    store.make("pvc-1", 4096, block=True, limited=True)
    assert image.read_bytes() == bytes(4096)
    image.write_bytes(b"kept")
    devices.attach_loop.return_value = "/dev/loop8"
    store.make("pvc-1", 4096, block=True, limited=True)
    assert (os.readlink(link), image.read_bytes()) == ("/dev/loop8", b"kept")
    with monkeypatch.context() as patch:
        patch.setattr(mounting, "formatted_bytes", lambda _image: 0)
        assert store.lost() == [], "a block volume needs no file system"
    store.grow("pvc-1", 8192, block=True)
    detach_all(str(tmp_path))
    assert calls_of(devices) == ["attach_loop", "attach_loop", "grow_device", "detach_loops"]
    store.remove("pvc-1")
    assert calls_of(devices) == ["detach_loops"]


def test_a_node_without_loop_devices_refuses_a_block_volume(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(mounting, "can_loop", lambda: False)
    with pytest.raises(ConfigError, match="block volumes need"):
        LocalStore(str(tmp_path)).make("pvc-1", 4096, block=True, limited=True)


def test_a_volume_is_on_disk_before_the_marker_that_would_report_its_loss(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    synced: list[str] = []
    monkeypatch.setattr(state_files, "sync", lambda path, *_: synced.append(Path(path).name))
    LocalStore(str(tmp_path)).make("pvc-1", 4096, block=False, limited=False)
    assert synced.index("pvc-1") < synced.index("created-volumes")
