"""Validates the domain-based names of controllers, webhooks and endpoints."""

from __future__ import annotations

from cluster.machinery.validators import formats
from cluster.machinery.validators.field import ErrorList


def prefixed_path(name: str, path: str, errors: ErrorList) -> None:
    """Require a domain-prefixed path, such as `example.com/controller`."""
    domain, _, rest = name.partition("/")
    if not name:
        errors.required(path)
    elif not domain or not rest:
        errors.invalid(path, name, 'must be a domain-prefixed path (such as "acme.io/foo")')
    else:
        errors.all_invalid(path, domain, formats.subdomain(domain))
        errors.all_invalid(path, rest, formats.http_path(rest))


def full_name(name: str, path: str, errors: ErrorList) -> None:
    """Require a name with at least three labels, such as `webhook.example.com`."""
    if not name:
        errors.required(path)
    elif wrong := formats.subdomain(name):
        errors.invalid(path, name, ",".join(wrong))
    elif name.count(".") < 2:
        detail = "should be a domain with at least three segments separated by dots"
        errors.invalid(path, name, detail)


def host(name: str, path: str, errors: ErrorList) -> None:
    """Require a host name, which may end in a dot."""
    whole = name.removesuffix(".")
    if not name:
        errors.required(path)
    elif wrong := formats.subdomain(whole):
        errors.invalid(path, whole, ",".join(wrong))
    elif "." not in whole:
        detail = "should be a domain with at least two segments separated by dots"
        errors.invalid(path, whole, detail)
    else:
        for label in whole.split("."):
            if wrong := formats.label(label):
                errors.invalid(path, label, ",".join(wrong))
                return
