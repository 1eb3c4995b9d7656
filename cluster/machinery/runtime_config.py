"""Translates kube-apiserver's `--runtime-config` into the optional API versions to serve."""

from __future__ import annotations

from collections.abc import Mapping

from cluster.machinery import resources
from cluster.machinery.builtin import table
from cluster.machinery.feature_gates import parse_bool
from cluster.machinery.resources import Resource

_STAGES = ("api/all", "api/ga", "api/beta", "api/alpha")


def parse(text: str) -> dict[str, bool]:
    """Parse a value such as `resource.k8s.io/v1beta2=true,api/beta`. Raises ValueError."""
    entries = {}
    for entry in filter(None, map(str.strip, text.split(","))):
        name, _, value = map(str.strip, entry.partition("="))
        entries[name] = parse_bool(value or "true", f"runtime config {name}")
    return entries


def resolve(entries: Mapping[str, bool]) -> tuple[list[str], list[str]]:
    """Return the API server's `runtime_config` setting, and warnings.

    Raises ValueError for an entry that disables a stable API, or names an API that raykube lacks.
    """
    known = {key for resource in resources.ALL for key in _keys(resource)}
    warnings = []
    for name, value in entries.items():
        if name not in known and value:
            raise ValueError(f"runtime config {name}: Kubernetes 1.36 has no such API; remove it")
    served, missing = [], []
    for resource in resources.ALL:
        name = f"{resource.api_version}/{resource.plural}"
        key = next((key for key in _keys(resource) if key in entries), None)
        if key is None or entries[key] == resource.stable:
            continue
        if resource.stable:
            raise ValueError(
                f"runtime config {key}=false: stable APIs cannot be disabled; remove it"
            )
        if name in table.OPTIONAL:
            served.append(name)
        elif key in _STAGES or (key != name and _has_optional(resource.api_version)):
            missing.append(name)
        else:
            versions = ", ".join(sorted({each.rpartition("/")[0] for each in table.OPTIONAL}))
            text = f"runtime config {key}: raykube does not serve this API"
            raise ValueError(f"{text}; its optional versions are {versions}")
    # Upstream serves these resources only with a feature gate, and such a gate is rejected.
    if unserved := [name for name in missing if name.rpartition("/")[0] not in entries]:
        warnings.append(f"runtime config: raykube does not serve {', '.join(unserved)}")
    return served, warnings


def _keys(resource: Resource) -> tuple[str, ...]:
    """Return the `--runtime-config` keys that apply to a resource, the most specific first."""
    stage = "ga" if resource.stable else "beta" if "beta" in resource.version else "alpha"
    version = resource.api_version
    core = () if resource.group else ("api/v1", "/v1", "api/legacy")
    return (f"{version}/{resource.plural}", version, *core, f"api/{stage}", "api/all")


def _has_optional(api_version: str) -> bool:
    return any(name.startswith(f"{api_version}/") for name in table.OPTIONAL)
