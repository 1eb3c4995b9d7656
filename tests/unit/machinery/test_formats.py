"""Validation of shared formats and of object metadata."""

from collections.abc import Callable
from typing import Any

import pytest

from cluster.machinery.validators import formats, metadata
from cluster.machinery.validators.field import ErrorList


@pytest.mark.parametrize(
    ("check", "value", "told"),
    [
        (formats.ip_address, "10.9.8.7", ""),
        (formats.ip_address, "10.9.8", "must be a valid IP address"),
        (formats.ip_address, "0xa.9.8.7", "must be a valid IP address"),
        (formats.ip_address, "10.9.8.7\0", "must be a valid IP address"),
        (formats.ip_address, "FD00::0ABC", ""),
        (formats.ip_address, "10.9.8.07", "must not have leading 0s"),
        (formats.ip_address, "::ffff:10.9.8.7", "must not be an IPv4-mapped IPv6 address"),
        (formats.ip_address, "fe80::1%eth0", "must be a valid IP address"),
        (formats.canonical_ip, "fd00::abc", ""),
        (formats.canonical_ip, "FD00::0ABC", 'must be in canonical form ("fd00::abc")'),
        (formats.cidr, "10.9.0.0/16", ""),
        (formats.cidr, "10.9.0.0/016", "must not have leading 0s in IP or prefix length"),
        (formats.cidr, "10.9.1.0/16", "must not have bits set beyond the prefix length"),
        (formats.cidr, "::ffff:10.9.0.0/112", "must not have an IPv4-mapped IPv6 address"),
        (formats.cidr, "10.9.0.0/255.255.0.0", "must be a valid CIDR value"),
        (formats.cidr, "10.9.0.0", "must be a valid CIDR value"),
        (formats.canonical_cidr, "fd00:0::/64", 'must be in canonical form ("fd00::/64")'),
        (formats.label, "a.b", "must not contain dots"),
        (formats.label, "a" * 64, "must be no more than 63 characters"),
        (formats.label_value, "a" * 64, "must be no more than 63 bytes"),
        (formats.qualified_name, "a/b/c", "a valid label key must consist of"),
        (formats.qualified_name, f"{'a' * 254}/b", "prefix part must be no more than 253 bytes"),
        (formats.wildcard, "*.example.com", ""),
        (formats.wildcard, "*.*.com", "a wildcard DNS-1123 subdomain must start with '*.'"),
        (formats.http_header, "X_Y", "a valid HTTP header must consist of"),
        (formats.env_name, "", "environment variable name must be non-empty"),
    ],
)
def test_a_value_is_accepted_or_gets_an_error_message(
    check: Callable[[str], list[str]], value: str, told: str
) -> None:
    found = check(value)
    assert [text[: len(told)] for text in found] == ([told] if told else [])


_EVENT = {"apiVersion": "v1", "kind": "Event", "name": "e", "uid": "u"}


@pytest.mark.parametrize(
    ("more", "told"),
    [
        ({"generation": -1}, "metadata.generation: Invalid value: -1: must be greater than or"),
        ({"finalizers": ["a/b", "c"]}, 'metadata.finalizers[1]: Invalid value: "c": name is neit'),
        ({"finalizers": ["orphan", "foregroundDeletion"]}, "metadata.finalizers: Invalid value: "),
        ({"ownerReferences": [_EVENT]}, "metadata.ownerReferences: Invalid value: {"),
        ({"ownerReferences": [_EVENT | {"kind": ""}]},
         'metadata.ownerReferences.kind: Invalid value: "": must not be empty'),
    ],
)  # fmt: skip
def test_metadata_rules_are_the_same_for_every_kind(more: dict[str, Any], told: str) -> None:
    errors = ErrorList()
    obj = {"apiVersion": "v1", "kind": "ConfigMap"}
    metadata.validate(obj | {"metadata": {"name": "a", "namespace": "n", **more}}, errors)
    (error,) = errors
    assert f"{error.field}: {error.message}".startswith(told)


def test_only_kubernetes_finalizers_have_bare_names_except_for_some_kinds() -> None:
    errors = ErrorList()
    lease = {"apiVersion": "coordination.k8s.io/v1", "kind": "Lease"}
    named = {"name": "a", "namespace": "n", "finalizers": ["c"]}
    metadata.validate(lease | {"metadata": named}, errors)
    assert errors == []
