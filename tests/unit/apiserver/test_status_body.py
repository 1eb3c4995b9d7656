"""The bytes of an error response, which clients copy into their messages."""

from __future__ import annotations

from types import SimpleNamespace

from cluster.apiserver import errors


def test_a_status_in_json_ends_with_a_newline_as_upstream() -> None:
    error = errors.to_api_error(TimeoutError())
    assert errors.to_response(error, SimpleNamespace(headers={})).body.endswith(b"}\n")
    protobuf = SimpleNamespace(headers={"accept": "application/vnd.kubernetes.protobuf"})
    assert not errors.to_response(error, protobuf).body.endswith(b"}\n")
