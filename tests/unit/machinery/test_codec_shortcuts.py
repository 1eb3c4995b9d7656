"""Shortcuts for common input give the same results as the general code."""

from __future__ import annotations

import json

import pytest

from cluster.machinery import equality, strict, token_volume
from cluster.machinery.codec import base64_codec, json_codec, protobuf
from cluster.machinery.errors import BadRequest
from cluster.machinery.validators import volumes
from cluster.machinery.validators.field import ErrorList
from cluster.machinery.warnings import volumes as volume_warnings
from cluster.machinery.warnings.found import WarningList


@pytest.mark.parametrize("text", ["YWJj", "YW\r\nJj\n"])
def test_base64_may_have_line_breaks(text: str) -> None:
    assert base64_codec.decode(text) == b"abc"
    assert base64_codec.unwrap(text) == base64_codec.encode(b"abc")


@pytest.mark.parametrize("text", ["YWJ", "YW Jj", "YQ==YQ==", "YWJ\u00e9", "YWJ_"])
def test_invalid_base64_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"(?i)padding|base64|ascii"):
        base64_codec.decode("YWJj" * 100 + text)


@pytest.mark.parametrize("size", [0, 10_000])
def test_tokens_and_duplicates_are_found_around_a_string_of_any_length(size: int) -> None:
    body = b'{"a":[1,2],"long":"%b","a":{}}' % (b"x" * size)
    assert json_codec.tokens(body) == sum(map(body.count, b"[{,:"))
    assert strict.duplicate_fields(body, json.loads(body)) == ['duplicate field "a"']


@pytest.mark.parametrize("message", [b"\x0a", b"\x0a\x01", b"\x0a\x05name"])
def test_a_truncated_protobuf_string_is_rejected(message: bytes) -> None:
    with pytest.raises(BadRequest, match="unexpected end"):
        protobuf.decode_message(message, "k8s.io.api.core.v1.ObjectReference")


def test_the_token_volume_passes_the_checks_that_it_skips() -> None:
    volume = {"name": "token", "projected": token_volume.projection()}
    volume["projected"]["sources"].reverse()
    errors, warnings = ErrorList(), WarningList()
    volumes.validate([volume], "spec.volumes", errors)
    volume_warnings.validate([volume], "spec.volumes", warnings)
    assert (list(errors), list(warnings)) == ([], [])


@pytest.mark.parametrize("stored", ["2026-01-01T00:00:00Z", "2026-01-01T01:00:00+01:00"])
def test_a_time_in_an_old_notation_is_not_a_change_next_to_a_real_change(stored: str) -> None:
    head = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": {"name": "a"}}
    spec = {"holderIdentity": "b", "renewTime": "2026-01-01T00:00:00.000000Z"}
    old = head | {"spec": {"holderIdentity": "a", "renewTime": stored}}
    equality.align(old, head | {"spec": spec})
    assert old["spec"] == spec | {"holderIdentity": "a"}
