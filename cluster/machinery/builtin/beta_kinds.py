"""Derives the kinds of beta versions from their v1 kinds."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from cluster.machinery.builtin.kind import BuiltIn
from cluster.machinery.conversion import beta
from cluster.machinery.meta import Object

_VALIDATORS = ("validate", "validate_update", "validate_new", "validate_write")
_WITH_REPLACEMENT = {"VolumeAttributesClass"}


def derive(stable: Mapping[str, BuiltIn]) -> dict[str, BuiltIn]:
    """Derive the beta kinds from the v1 kinds in `stable`, and return them by resource."""
    kinds = {}
    for api_version, (names, minor) in beta.VERSIONS.items():
        v1 = beta.stable_version(api_version)
        for plural, name in names.items():
            warning = f"{api_version} {name} is deprecated in v1.{minor}+"
            warning += f", unavailable in v1.{minor + 3}+"
            warning += f"; use {v1} {name}" if name in _WITH_REPLACEMENT else ""
            kind = replace(stable[f"{v1}/{plural}"], warning=warning)
            reshaped = api_version == beta.RESHAPED
            kinds[f"{api_version}/{plural}"] = _converting(kind) if reshaped else kind
    return kinds


def _converting(kind: BuiltIn) -> BuiltIn:
    """Wrap a v1 kind so that its defaults and validation apply to beta objects by conversion.

    As in Kubernetes, error messages use the field names of v1.
    """

    def apply_defaults(obj: Object) -> None:
        if kind.apply_defaults is not None:
            stable = beta.to_stable(obj)
            kind.apply_defaults(stable)
            obj.update(beta.convert(stable, obj["apiVersion"]))

    validators: dict[str, Any] = {
        name: _on_stable(rule) for name in _VALIDATORS if (rule := getattr(kind, name))
    }
    return replace(kind, apply_defaults=apply_defaults, **validators)


def _on_stable(rule: Callable[..., None]) -> Callable[..., None]:
    return lambda *args: rule(*(beta.to_stable(a) if isinstance(a, dict) else a for a in args))
