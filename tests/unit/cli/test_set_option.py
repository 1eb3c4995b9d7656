"""Component settings are checked before anything starts, and reach their components."""

from __future__ import annotations

import pkgutil
from dataclasses import fields
from pathlib import Path

import pytest
from click.testing import CliRunner

from actors.placement import Machine
from cluster import compose
from cluster.cli import main
from cluster.cli.creation import up
from cluster.cli.creation.up_options import UpOptions
from cluster.compose import user_settings
from cluster.lifecycle.directory import clusters
from cluster.lifecycle.errors import LifecycleError

HEADER = "apiVersion: raykube.dev/v1alpha1\nkind: Cluster\nsettings:\n"


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ("--set=oidc", "expected COMPONENT.SETTING=VALUE"),
        ("--set=apiserver.oidc=[]", "did you mean api-server?"),
        ("--set=api-server.address=a:1", "unknown field"),
        ("--set=api-server.oidc=[{isuer_url: a}]", "did you mean issuer_url?"),
        ("--set=api-server.oidc=[{issuer_url: 'https://a'}]", "'client_id' is required"),
        (
            "--set=api-server.oidc=[{issuer_url: 'https://a', client_id: }]",
            "'client_id' is required",
        ),
        ("--set=api-server.oidc=[{issuer_url: 'http://a', client_id: b}]", "must be an https URL"),
        ("--set=api-server.anonymous='false'", "expected true or false"),
        ("--set=api-server.token_file=/missing", "/missing"),
        ("--set=api-server.enable_admission_plugins=AlwaysPullImages", "expected a list"),
        ("--set=api-server.enable_admission_plugins=[Typo]", "Typo"),
        ("--set=api-server.authorization_modes=[ABAC]", "ABAC is not available"),
        ("--set=api-server.audit={max_backups: 1}", "without --audit-policy"),
        ("--set=api-server.event_ttl_s=-1", "not negative"),
        ("--set=proxy.max_connections=0", "a positive number"),
        ("--set=scheduler.plugins=['missing:Plugin']", "failed to load the scheduler plugin"),
        ("--set=dns.upstreams=[name.test]", "expected IP"),
        ("--tls-san=https://a.test", "neither a DNS name nor an IP address"),
    ],
)
def test_a_mistake_is_a_usage_error(
    option: str, message: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(clusters, "create", lambda *_, **__: pytest.fail("a cluster is created"))
    result = CliRunner().invoke(main.cli, ["up", "--pod-network=host", option])
    assert message in result.output + str(result.exception)
    assert result.exception.code == 2


def test_flags_add_to_the_file_whose_paths_are_relative_to_it(tmp_path: Path) -> None:
    path = tmp_path / "cluster.yaml"
    path.write_text(HEADER + "  api-server: {token_file: tokens, anonymous: false, event_ttl_s: 1}")
    words = [
        f"--config={path}",
        "--set=api-server.anonymous=null",
        "--set=api-server.event_ttl_s=2",
    ]
    settings = up._settings(UpOptions.of(main.up.make_context("up", words)))["settings"]
    assert settings == {"api-server": {"token_file": f"{tmp_path}/tokens", "event_ttl_s": 2}}


def test_a_mistake_in_the_file_names_its_line(tmp_path: Path) -> None:
    (path := tmp_path / "cluster.yaml").write_text(HEADER + "  store:\n    quota_bytes: 8Gi")
    with pytest.raises(LifecycleError, match=r"cluster.yaml:5: settings.store.quota_bytes"):
        main.up.make_context("up", [f"--config={path}"])


@pytest.mark.parametrize("component", user_settings.COMPONENTS)
def test_each_setting_exists_and_reaches_its_component(component: str) -> None:
    class_path, types = user_settings.COMPONENTS[component]
    assert set(types) <= {
        each.name for each in fields(pkgutil.resolve_name(f"{class_path}Settings"))
    }
    values = dict.fromkeys(types, "set")
    cluster = compose.ClusterSpec("a", "/a", 16, settings={component: values})
    actors = compose.plan(cluster, [Machine("10.1.0.1", "a", "1", {})]).actors
    specs = [spec for actor in actors for spec in actor.components]
    assert {spec.class_path for spec in specs if values.items() <= spec.config.items()} == {
        class_path
    }
