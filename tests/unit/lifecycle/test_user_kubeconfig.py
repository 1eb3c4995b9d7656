"""The kubeconfig is the user's file: a cluster changes only its own entries."""

from __future__ import annotations

import json
import os
import shutil
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest
import yaml

from cluster.compose import ClusterSpec
from cluster.lifecycle.directory import kubeconfig, kubeconfig_exports, user_kubeconfig
from cluster.lifecycle.errors import AlreadyExists, LifecycleError
from cluster.lifecycle.progress import Progress
from cluster.pki import KeyPair

WORK = """\
# Zürich office
apiVersion: v1
kind: Config
clusters:
  - name: work   # production
    cluster: {server: "https://work.example"}
  # - name: retired
users:
- name: work
  user:
    token: "0123"

contexts:
- {name: work, context: {cluster: work, user: work}}
current-context: ''
unknown: [1.10]
"""


class Owner:
    """A cluster's directory, and the warnings of its operations."""

    def __init__(self, directory: Path) -> None:
        self.spec, self.warnings = ClusterSpec(directory.name, str(directory), 16), []
        self.progress = Progress(lambda event: self.warnings.append(event.text))
        self.own, self._ca = directory / "kubeconfig", os.urandom(8)
        (directory / "pki").mkdir(parents=True)
        (directory / "pki/ca.crt").write_bytes(self._ca)
        self.issue(b"first")

    def issue(self, certificate: bytes, server: str = "https://127.0.0.1:1") -> None:
        pair = KeyPair(certificate, certificate)
        kubeconfig.write(self.own, kubeconfig.build(self.spec.name, server, self._ca, pair))

    def start(self, path: Path | str = "") -> Path:
        return kubeconfig_exports.export_at_start(self.spec, str(path), self.progress)

    def down(self) -> None:
        kubeconfig_exports.remove(self.spec, self.progress)


@pytest.fixture
def one(home: Path) -> Owner:
    return Owner(home / "one")


@pytest.fixture
def path(tmp_path: Path) -> Path:
    (tmp_path / "config").touch(mode=0o600)
    (tmp_path / "config").write_text(WORK, encoding="utf-8")
    return tmp_path / "config"


def contexts(path: Path) -> list[str]:
    return [each["name"] for each in kubeconfig.read(path)["contexts"]]


@pytest.mark.parametrize(
    "text",
    [
        WORK,
        WORK.replace("\n", "\r\n"),
        f"---\n{WORK}---\nusers: [{{name: second}}]\n",
        f"users: [{{name: overridden}}]\n{WORK}",
        json.dumps(yaml.safe_load(WORK), indent=2) + "\n",
    ],
    ids=["comments", "CRLF", "two documents", "duplicate key", "JSON"],
)
def test_the_file_has_the_same_bytes_after_a_clusters_life(one, path, text):
    path.write_bytes(text.encode())
    one.start(path)
    assert contexts(path) == ["work", "raykube-one"]
    assert kubeconfig.read(path)["current-context"] == "raykube-one"
    one.issue(b"second")
    one.start()
    one.down()
    assert path.read_bytes() == text.encode()


def test_comments_on_changed_lines_stay(one, path):
    text = "clusters: []  # none yet\nusers: []\ncontexts: []\ncurrent-context: ''  # it's unset\n"
    path.write_text(text)
    one.start(path)
    one.down()
    assert path.read_text() == text


def test_a_layout_that_cannot_be_edited_by_line_keeps_its_values(one, path):
    path.write_text("shared: &list\n- name: work\ncontexts: *list\n")
    one.start(path)
    assert contexts(path) == ["work", "raykube-one"]
    assert kubeconfig.read(path)["shared"] == [{"name": "work"}]


@pytest.mark.parametrize("link_to", [Path.symlink_to, Path.hardlink_to])
def test_links_and_the_mode_stay(one, path, link_to):
    link = path.with_name("link")
    link_to(link, path)
    path.chmod(0o640)
    one.start(link)
    assert contexts(path) == ["work", "raykube-one"]
    one.down()
    assert link.samefile(path)
    assert (path.read_text("utf-8"), path.stat().st_mode & 0o777) == (WORK, 0o640)


def test_the_last_cluster_removes_the_file_and_directories_behind_a_dangling_link(home, tmp_path):
    owners, link = [Owner(home / f"c{number}") for number in range(4)], tmp_path / "link"
    link.symlink_to("new/kube/config")
    owners[0].start(link)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda owner: owner.start(link), owners[1:]))
    assert len(contexts(link)) == 4
    assert link.stat().st_mode & 0o777 == 0o600
    for owner in owners:
        assert kubeconfig.read(link)["current-context"] in contexts(link)
        owner.down()
    assert sorted(tmp_path.iterdir()) == [home, link]


@pytest.mark.parametrize("addition", ["# token: abc\n", "preferences: {colors: true}\n"])
def test_our_file_stays_once_the_user_has_added_to_it(one, tmp_path, addition):
    path = one.start(tmp_path / "new")
    path.write_text(path.read_text() + addition)
    one.down()
    assert addition in path.read_text()


def test_an_empty_file_of_the_user_stays_and_a_public_one_causes_a_warning(one, path):
    path.write_text("")
    path.chmod(0o644)
    one.start(path)
    one.down()
    assert contexts(path) == []
    assert ["chmod 600" in each for each in one.warnings] == [True]


def test_a_start_keeps_the_users_fields_on_our_entries(one, path):
    config = kubeconfig.read(one.start(path))
    config["contexts"][1]["context"]["namespace"] = "shop"
    config["clusters"][1]["cluster"]["disable-compression"] = True
    path.write_text(yaml.safe_dump(config))
    one.issue(b"first", "https://127.0.0.1:2")
    one.start()
    config["clusters"][1]["cluster"]["server"] = "https://127.0.0.1:2"
    assert kubeconfig.read(path) == config


def test_a_renewal_changes_only_our_credentials_and_down_cleans_every_export(one, path, tmp_path):
    main = one.start(tmp_path / "main")
    kubeconfig_exports.export(one.spec, path, one.progress)
    before = path.read_text("utf-8")
    one.issue(b"second", "https://127.0.0.1:2")
    kubeconfig_exports.renew_credentials(one.spec, one.progress)
    assert path.read_text("utf-8") == before.replace(*map(kubeconfig.embed, (b"first", b"second")))
    one.down()
    assert (path.read_text("utf-8"), main.exists()) == (WORK, False)


def test_a_repair_keeps_the_current_context(one, path):
    kubeconfig.write(path, kubeconfig.read(one.start(path)) | {"current-context": "work"})
    kubeconfig_exports.refresh(one.spec, one.progress)
    assert kubeconfig.read(path)["current-context"] == "work"


@pytest.mark.parametrize(
    ("text", "mode", "message"),
    [
        ("clusters: [", 0o600, r"config:2:1: "),
        ("kind: Cluster\n", 0o600, "found kind Cluster"),
        (WORK, 0o400, "cannot be written"),
        (WORK.replace("work", "raykube-one"), 0o600, "for another cluster"),
        ("users: [{name: raykube-one, user: {token: t}}]", 0o600, "for another cluster"),
        ("contexts: [{name: raykube-one, context: {cluster: x}}]", 0o600, "for another cluster"),
    ],
    ids=["invalid", "other kind", "read-only", "same names", "same user", "same context"],
)
def test_a_file_that_we_must_not_edit_stops_only_a_new_cluster(one, path, text, mode, message):
    one.start(path)
    path.write_text(text, encoding="utf-8")
    path.chmod(mode)
    with pytest.raises(LifecycleError, match=message):
        user_kubeconfig.check(path, "one")
    assert one.start() == one.own
    assert "raykube export kubeconfig" in one.warnings[0]
    kubeconfig_exports.renew_credentials(one.spec, one.progress)
    one.down()
    assert path.read_text("utf-8") == text


def test_a_cluster_of_another_home_takes_over_the_name_and_keeps_it(one, path, tmp_path):
    other = Owner(tmp_path / "other" / "one")
    one.start(path)
    other.start(path)
    assert str(one.own) in other.warnings[0]
    one.down()
    assert contexts(path) == ["work", "raykube-one"]


def test_the_first_listed_file_gets_the_context_and_hides_no_other(one, path, monkeypatch):
    first = path.with_name("first")
    monkeypatch.setenv("KUBECONFIG", f":{first}:{path}")
    assert one.start() == first
    assert path.read_text("utf-8") == WORK
    path.write_text(WORK.replace("work", "raykube-two"), encoding="utf-8")
    with pytest.raises(AlreadyExists, match=str(path)):
        user_kubeconfig.check(first, "two")


def test_the_file_of_an_earlier_release_loses_only_our_entries(one, path, tmp_path):
    shutil.copy(one.own, path)
    one.own.with_name("kubeconfig-path").write_text(str(path))
    one.start(tmp_path / "other")
    one.down()
    assert contexts(path) == []


def test_a_pipe_is_written_and_not_replaced(one, tmp_path):
    pipe = tmp_path / "pipe"
    os.mkfifo(pipe)
    with open(os.open(pipe, os.O_RDONLY | os.O_NONBLOCK), "rb") as reader:
        kubeconfig_exports.export(one.spec, pipe, one.progress)
        assert reader.read() == one.own.read_bytes()
    one.down()
    assert pipe.is_fifo()


def test_the_file_is_not_changed_while_kubectl_holds_its_lock(one, path, monkeypatch):
    lock = path.with_name("config.lock")
    lock.touch()
    monkeypatch.setattr(user_kubeconfig, "LOCK_TIMEOUT_S", 0.0)
    with pytest.raises(LifecycleError, match=r"config\.lock"):
        one.start(path)
    assert path.read_text("utf-8") == WORK

    def finish_kubectl(_delay_s):
        path.write_text(yaml.safe_dump({"contexts": [{"name": "other"}]}))
        lock.unlink()

    monkeypatch.setattr(user_kubeconfig, "LOCK_TIMEOUT_S", 600.0)
    monkeypatch.setattr(user_kubeconfig.time, "sleep", finish_kubectl)
    one.start(path)
    assert contexts(path) == ["other", "raykube-one"]
    assert not lock.exists()


@pytest.mark.needs("chown")
def test_under_sudo_the_user_keeps_old_files_and_gets_new_ones(one, path, tmp_path, monkeypatch):
    user, new = 12321, tmp_path / "user/.kube/config"
    new.parents[1].mkdir()
    for each in (path, new.parents[1]):
        os.chown(each, user, user)
    one.start(path)
    monkeypatch.setenv("SUDO_UID", str(user))
    one.start(new)
    assert contexts(path) == ["work", "raykube-one"]
    for each in (path, new, new.parent):
        assert (each.stat().st_uid, each.stat().st_gid) == (user, user)
