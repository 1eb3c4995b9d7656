"""Mistakes in the file of --registries are reported by name."""

import pytest

from cluster.cli.creation import settings_files
from cluster.lifecycle.errors import LifecycleError


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ('a.example: {insecure: "false"}', "insecure: expected true or false"),
        ("http://a.example: {}", "must not have a scheme"),
        ("a.example: {insecur: true}", "did you mean insecure"),
        ("a.example: {server: a.example}", "http or https URL"),
    ],
)
def test_a_mistake_is_rejected_with_the_file_line_and_cause(tmp_path, text, cause):
    (tmp_path / "r.yaml").write_text(f"a: {{}}\n{text}")
    with pytest.raises(LifecycleError, match=f"r.yaml:2: .*{cause}"):
        settings_files.registries(str(tmp_path / "r.yaml"))


def test_a_ca_file_may_exist_only_on_the_nodes(tmp_path, caplog):
    ca = str(tmp_path / "remote.pem")
    (tmp_path / "r.yaml").write_text(f"a.example: {{ca: {ca}}}")
    assert settings_files.registries(str(tmp_path / "r.yaml")) == {"a.example": {"ca": ca}}
    assert f"{ca} is not on this host" in caplog.text
