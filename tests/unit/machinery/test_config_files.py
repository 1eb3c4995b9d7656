"""Files that people write, in the forms in which editors and shells save them."""

from __future__ import annotations

import re

import pytest

from cluster.machinery import config_files

TEXT = "kind: Policy\r\nnames: [é, 東]\r\n"
FOUND = {"kind": "Policy", "names": ["é", "東"]}


@pytest.mark.parametrize(
    "encoding", ["utf-8", "utf-8-sig", "utf-16", "utf-16-le", "utf-16-be", "utf-32"]
)
def test_a_file_is_read_in_any_unicode_encoding(encoding: str) -> None:
    assert config_files.parse(TEXT.encode(encoding), "f") == FOUND


@pytest.mark.parametrize(
    ("data", "told"),
    [
        ("a: 1\nb: café\n".encode("latin-1"), "f:2: byte 0xe9 is not UTF-8"),
        (b"a: 1\nb: [1\n", "f:3:1: "),
        (b"a: 1\n\tb: 2\n", "f:2:1: the line is indented with a tab"),
        (b"a:\n- b: 1\n  b: 2\n", 'f:3: duplicate key "b", first set on line 2'),
        (b'{"a": 1,\n "a": 2}', 'f:2: duplicate key "a"'),
        (b"a: 1\n---\nb: 2\n", "f:3: a second YAML document"),
        (b'{"a": 1,\n "b" 2}', "f:2:6: "),
        (b"```yaml\na: 1\n```\n", "f:1: the line is a Markdown code fence"),
        ("a:\u00a01\nb: 2\n".encode(), "f:1: the line has a no-break space"),
        (b'// note\n{\n"a": 1}', "f:1: // does not start a comment"),
        (b"- a\n", "f: not a YAML object"),
        (b"a: &self [*self]", "f: the YAML is nested too deeply, or in itself"),
    ],
)
def test_an_unreadable_file_is_reported_with_location_and_cause(data: bytes, told: str) -> None:
    with pytest.raises(ValueError, match="^" + re.escape(told)):
        config_files.parse(data, "f")


def test_an_empty_file_is_an_empty_object() -> None:
    assert config_files.parse(b"# nothing yet\n", "f") == {}


def test_a_file_of_another_kind_is_refused_by_name() -> None:
    with pytest.raises(ValueError, match=r"^f:1: expected .* kind AuditSink, found kind 'Policy'$"):
        config_files.of_kind(b"kind: Policy\napiVersion: v1\n", "f", "AuditSink", ["v1"])


def test_empty_documents_and_equal_duplicate_keys_are_accepted() -> None:
    assert config_files.parse(b"---\na: 1\na: 1\n---\n# end\n", "f") == {"a": 1}


def test_a_lenient_format_warns_about_dropped_content(caplog: pytest.LogCaptureFixture) -> None:
    assert config_files.parse(b"a: 1\na: 2\n", "f", lenient=True) == {"a": 2}
    assert 'f:2: duplicate key "a"' in caplog.text


FIELDS = {"rules": [{"open": bool, "count": int, "users": [str]}], "hosts": {"*": {"open": bool}}}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ('rules:\n- count: 1\n  open: "false"', "f:3: rules[0].open: expected true or false"),
        ("rules:\n- {}\n- count: 1.5", "f:3: rules[1].count: expected an integer, found 1.5"),
        ("rules:\n- count: no", "f:2: rules[0].count: expected an integer, found false"),
        ("rules:\n- users: admin", 'f:2: rules[0].users: expected a list, found the string "admin'),
        ("rules:\n- users:\n  - a\n  - no", "f:4: rules[0].users[1]: expected a string"),
        ("hosts:\n  a: {}\n  a.b:\n    open: 2", "f:4: hosts.a.b.open: expected true or false"),
        ('{"a": 1,\n "hosts": [1]}', "f:2: hosts: expected a mapping, found a list"),
        ("a: &a {open: nope}\nrules:\n- <<: *a", "f:3: rules[0].open: expected true or false"),
    ],
)
def test_a_wrong_type_is_reported_with_its_line_and_field(text: str, message: str) -> None:
    with pytest.raises(ValueError, match="^" + re.escape(message)):
        config_files.parse(text.encode(), "f", FIELDS)


@pytest.mark.parametrize(
    "rule", ['{open: "true"}', "{open: 0}", '{count: "10"}', "{users: null}", "{other: 1}"]
)
def test_a_value_that_is_read_as_intended_is_accepted(rule: str) -> None:
    assert config_files.parse(f"rules: [{rule}]".encode(), "f", FIELDS)["rules"]


def test_a_type_error_does_not_show_a_secret() -> None:
    with pytest.raises(ValueError, match=r"expected a list, found a string$"):
        config_files.parse(b"rules: c2VjcmV0IGtleQ==", "f", FIELDS)
