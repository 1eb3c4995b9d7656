"""Which versions of Ray get the lean head, and how a refused join is explained."""

import pytest
from ray._private.utils import check_version_info
from ray.exceptions import AuthenticationError

from actors.hosts import ray_cluster, ray_head, ray_lean, ray_version, ray_worker


@pytest.mark.parametrize(
    ("version", "known", "lean"),
    [
        ("2.52.0", True, False),
        ("2.60.1", True, True),
        ("2.61.0", True, True),
        ("2.610.0", False, False),
        ("3.0.0.dev0", False, False),
        ("", False, False),
    ],
)
def test_internals_are_used_only_with_verified_releases(version, known, lean):
    assert (ray_version.is_known(version), ray_version.can_be_lean(version)) == (known, lean)


def test_an_unknown_release_starts_unmodified(monkeypatch):
    monkeypatch.setattr(ray_version, "installed", lambda: "9.0.0")
    assert "ray.scripts.scripts" in ray_head._command("127.0.0.1:1", "/tmp/x")
    assert ray_worker.PRELOAD not in ray_head._profile(["json"])
    ray_lean.apply(None, True)  # On a known release, the hook would modify its first argument.


@pytest.mark.parametrize(("version", "is_set"), [("2.52.1", False), ("2.60.0", True)])
def test_disk_storage_is_not_requested_from_a_head_without_it(monkeypatch, version, is_set):
    monkeypatch.setattr(ray_version, "installed", lambda: version)
    assert bool(ray_head.disk_storage_environment("/data")) == is_set


def test_a_version_mismatch_names_both_versions():
    with pytest.raises(RuntimeError) as mismatch:
        check_version_info({"ray_version": "2.1.0", "python_version": "3.9.1"}, "here")
    wrapped = ConnectionError("Failed to connect")
    wrapped.__cause__ = mismatch.value
    text = ray_cluster.refusal("head:6379", wrapped)
    assert "runs Ray 2.1.0 with Python 3.9.1" in text
    assert f"this process has Ray {ray_version.installed()} with" in text
    assert "\n" not in text


def test_only_token_and_version_errors_are_refusals():
    assert "RAY_AUTH_TOKEN" in ray_cluster.refusal("head:6379", AuthenticationError("no"))
    assert ray_cluster.refusal("head:6379", ConnectionError("timed out")) == ""
