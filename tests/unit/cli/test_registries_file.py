"""Mistakes in the file of --registries are reported by name."""

import pytest

from cluster.cli import settings_files
from cluster.cli.errors import CommandError


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        ('a.example: {insecure: "false"}', "insecure is 'false'"),
        ("http://a.example: {}", "must not have a scheme"),
        ("a.example: {ca: /nonexistent/ca.pem}", "ca.pem does not exist"),
    ],
)
def test_a_mistake_is_rejected_with_the_file_and_cause(tmp_path, text, cause):
    (tmp_path / "r.yaml").write_text(text)
    with pytest.raises(CommandError, match=f"r.yaml: .*{cause}"):
        settings_files.registries(str(tmp_path / "r.yaml"))
