"""Committing, building, loading and saving images, on one node."""

from __future__ import annotations

import contextlib
import io
import tarfile
from collections.abc import Callable, Iterator
from pathlib import Path

import image_archives
import image_checks
import image_contents
import node_cluster
import pytest
from image_checks import IMAGE
from image_contents import File

import raykube
from cluster.engine.images.roots import Roots
from cluster.engine.images.store import ImageStore

pytestmark = pytest.mark.needs("pod-networks", "kubectl", "busybox")
BOUND = {"nodeName": "node-1"}
Build = Callable[[str], image_contents.Image]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[node_cluster.Cluster]:
    hub = {"docker.io": {"server": "http://127.0.0.1:9"}}
    config = {"host_files": "offline", "registries": hub}
    cluster = node_cluster.Cluster(
        tmp_path_factory.mktemp("images"), node=config, own_networks=True
    )
    with contextlib.closing(cluster):
        yield cluster


@pytest.fixture(scope="module")
def kube(
    node: node_cluster.Cluster, tmp_path_factory: pytest.TempPathFactory
) -> Iterator[raykube.Cluster]:
    archive = image_archives.busybox(tmp_path_factory.mktemp("base") / "box.tar", IMAGE)
    with contextlib.closing(raykube.Cluster(node.kubeconfig, None)) as handle:
        assert handle.load_image(archive) == [f"docker.io/library/{IMAGE}"]
        yield handle


@pytest.fixture
def context(tmp_path: Path) -> Path:
    (tmp_path / "context").mkdir()
    return tmp_path / "context"


@pytest.fixture
def build(kube: raykube.Cluster, context: Path) -> Build:
    def build_and_read(text: str) -> image_contents.Image:
        (context.parent / "Dockerfile").write_text(text)
        kube.build(context, "built:1", file=context.parent / "Dockerfile")
        kube.save_image("built:1", context.parent / "built.tar")
        return image_contents.read(context.parent / "built.tar")

    return build_and_read


def test_a_commit_has_the_containers_changes_and_nothing_else(kube, tmp_path: Path) -> None:
    image_checks.check_commit(kube, tmp_path, spec=BOUND)


def test_a_build_with_stages_repeats_only_the_steps_after_a_change(kube, tmp_path: Path) -> None:
    image_checks.check_build(kube, tmp_path, spec=BOUND)


def test_a_saved_image_loads_as_the_same_image(kube: raykube.Cluster, tmp_path: Path) -> None:
    kube.save_image(IMAGE, tmp_path / "first.tar")
    kube.load_image(tmp_path / "first.tar", "copy:1")
    kube.save_image("copy:1", tmp_path / "second.tar")
    assert image_contents.read(tmp_path / "first.tar") == image_contents.read(
        tmp_path / "second.tar"
    )


def test_a_failed_save_keeps_the_existing_file(kube: raykube.Cluster, tmp_path: Path) -> None:
    (tmp_path / "image.tar").write_text("mine")
    with pytest.raises(raykube.ImageError, match="the cluster has no image typo:1"):
        kube.save_image("typo:1", tmp_path / "image.tar")
    assert [path.read_text() for path in tmp_path.iterdir()] == ["mine"]


def test_a_container_on_the_hosts_files_cannot_be_committed(kube: raykube.Cluster) -> None:
    with (
        kube.run("raykube.dev/host-files", "sleep 1000", spec=BOUND) as pod,
        pytest.raises(raykube.ImageError, match="host's files"),
    ):
        pod.commit("host:1")


def test_a_failed_step_names_its_line_and_leaves_the_old_image(kube, build: Build) -> None:
    build(f"FROM {IMAGE}\nRUN echo old >/version")
    with pytest.raises(raykube.ImageError, match=r"line 3: RUN: the command exited with 7\nwhy"):
        build(f"FROM {IMAGE}\nRUN echo new >/version\nRUN echo why >&2; exit 7")
    with kube.run("built:1", "cat /version", spec=BOUND) as pod:
        pod.wait()
        assert pod.logs() == "old\n"


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("FROM typo:1\nRUN true", "line 1: FROM: .*typo"),
        ("FROM --platform=linux/s390x scratch", "line 1: FROM: --platform=linux/s390x differs"),
        ("FROM scratch\nCOPY typo /", "line 2: COPY: typo does not exist"),
        (
            "FROM scratch\nCOPY ../Dockerfile /",
            "line 2: COPY: ../Dockerfile is outside the directory",
        ),
        ("FROM scratch\nCOPY outside /", "line 2: COPY: outside does not exist"),
        ("FROM scratch\nCOPY a b /file", "line 2: COPY: with several sources"),
        ("FROM scratch\nCOPY --chown=typo a /", "line 2: COPY: unable to find user typo"),
        ("FROM scratch AS self\nCOPY --from=self a /", "line 2: COPY: --from=self is not an"),
        ("FROM scratch\nRUN true", "line 2: RUN: .*/bin/sh"),
        (f"FROM {IMAGE}\nUSER typo\nRUN true", "line 3: RUN: unable to find user typo"),
    ],
)
def test_an_error_names_its_instruction(
    build: Build, context: Path, text: str, message: str
) -> None:
    (context / "a").touch()
    (context / "b").touch()
    (context / "outside").symlink_to("/etc/passwd")
    with pytest.raises(raykube.ImageError, match=message):
        build(text)


LINKED_LIB = (
    f"FROM {IMAGE}\nRUN mkdir -p /usr/lib /x/usr/old && rm -rf /lib && ln -s usr/lib /lib\n"
)


def test_copy_refuses_to_replace_a_link_with_a_subdirectory(build: Build, context: Path) -> None:
    (context / "tree/lib").mkdir(parents=True)
    (context / "tree/lib/plugin").write_text("plugin")
    with pytest.raises(raykube.ImageError, match="such a link: copy to its target usr/lib"):
        build(f"{LINKED_LIB}COPY tree /\n")


def test_copy_follows_the_images_links_and_add_unpacks_archives(
    build: Build, context: Path
) -> None:
    (context / "tree/lib").mkdir(parents=True)
    (context / "tree/lib/plugin").write_text("plugin")
    with tarfile.open(context / "data.tgz", "w:gz") as archive:
        member = tarfile.TarInfo("../../set/file")
        member.size, member.uid, member.mode = 4, 7, 0o640
        archive.addfile(member, io.BytesIO(b"data"))
        link = tarfile.TarInfo("up")
        link.type, link.linkname = tarfile.SYMTYPE, "../../set"
        archive.addfile(link)
        archive.addfile(tarfile.TarInfo("up/linked"))
    (context / "links").mkdir()
    (context / "links/usr").symlink_to("opt")
    image = build(
        f"{LINKED_LIB}"
        "COPY tree/lib /lib\n"
        "COPY links /x\n"
        "ADD data.tgz /data\n"
        "COPY --chmod=600 *.tgz /tmp\n"
        "USER unknown\n"
        "WORKDIR /data\n"
    )
    assert image.files["/x/usr"].kind == image.files["/data/up"].kind == "link"
    assert "/x/usr/old" not in image.files
    assert "/data/set/linked" in image.files
    assert image.files["/lib"].kind == "link"
    assert image.files["/usr/lib/plugin"].content == "plugin"
    assert image.files["/data/set/file"] == File("file", 0o640, "7:0", "data")
    assert image.files["/tmp/data.tgz"].mode == 0o600
    assert image.files["/tmp"].mode == 0o1777


def test_run_keeps_changes_in_volumes_but_not_in_cache_mounts(build: Build) -> None:
    image = build(
        f"FROM {IMAGE}\nVOLUME /data\n"
        "RUN --mount=type=cache,target=/root/.cache mkdir /data && touch /data/a /root/.cache/b\n"
    )
    assert image.layers[-1] == ["/data", "/data/a"]


def test_a_full_disk_does_not_remove_what_a_running_build_needs(kube, context: Path, node) -> None:
    (context / "Dockerfile").write_text(f"FROM {IMAGE}\nCOPY a /\nRUN echo ready\nCOPY a /b")
    (context / "a").write_text("needed")
    store = ImageStore(f"{node.data_dir}/images")
    roots = Roots(store)

    def remove_unused_steps(line: str) -> None:
        for image in store.images() if line == "ready" else ():
            if image.is_cached_step and not roots.is_used(image.image_id):
                roots.remove(image.image_id)
                removed.append(image)

    removed: list[object] = []
    kube.build(context, "built:1", progress=remove_unused_steps)
    assert removed


def test_intermediate_images_are_not_reported_and_do_not_count_as_pulls(kube, build: Build) -> None:
    build(f"FROM {IMAGE}\nRUN touch /file")

    def has_built_image(node: dict) -> bool:
        return "built:1" in node["metadata"]["annotations"]["raykube.dev/host-features"]

    node = kube.wait("node", "node-1", has_built_image)
    assert "build-cache" not in str(node)
