"""Derives the served resources from a CustomResourceDefinition."""

from __future__ import annotations

import re
from collections.abc import Iterator

from cluster.machinery import certificates, meta
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource, Subresource

KEY = "apiextensions.k8s.io/v1/customresourcedefinitions"
FINALIZER = "customresourcecleanup.apiextensions.k8s.io"
ESTABLISHED, NAMES_ACCEPTED, TERMINATING = "Established", "NamesAccepted", "Terminating"
VERBS = ("delete", "deletecollection", "get", "list", "patch", "create", "update", "watch")
WRITABLE = ("get", "patch", "update")

_KUBE_VERSION = re.compile(r"v([1-9][0-9]*)(?:(alpha|beta)([1-9][0-9]*))?")
_STABILITY = {None: 2, "beta": 1, "alpha": 0}


def is_established(crd: Object) -> bool:
    return meta.condition_is(crd, ESTABLISHED)


def is_terminating(crd: Object) -> bool:
    return bool(crd["metadata"].get("deletionTimestamp"))


def storage_version(crd: Object) -> str:
    """Return the name of a CRD's storage version."""
    return next(str(v["name"]) for v in crd["spec"]["versions"] if v.get("storage"))


def served(crd: Object) -> Iterator[Object]:
    """Return the served versions in discovery order: the most stable and newest first."""
    versions = [v for v in crd["spec"]["versions"] if v.get("served")]
    return iter(sorted(versions, key=lambda v: version_order(v["name"])))


def version_order(name: str) -> tuple[int, int, int, str]:
    """Return a sort key for API version names.

    GA sorts before beta and alpha, newer versions before older ones, and nonstandard names last.
    """
    match = _KUBE_VERSION.fullmatch(name)
    if match is None:
        return 1, 0, 0, name
    stability = _STABILITY[match[2]]
    return 0, -stability, -int(match[1]), f"{10**9 - int(match[3] or 0):010}"


def subresources(version: Object) -> Object:
    """Return the settings of a CRD version's enabled `status` and `scale` subresources."""
    found = version.get("subresources") or {}
    return {name: found[name] for name in ("status", "scale") if found.get(name) is not None}


def resource(crd: Object, version: Object) -> Resource:
    """Build the Resource for one version of a CRD, using the CRD's accepted names."""
    group, names = crd["spec"]["group"], (crd.get("status") or {}).get("acceptedNames") or {}
    wanted = subresources(version)
    below = []
    if "status" in wanted:
        kind = crd["spec"]["names"]["kind"]
        below.append(Subresource("status", group, version["name"], kind, WRITABLE))
    if "scale" in wanted:
        below.append(Subresource("scale", "autoscaling", "v1", "Scale", WRITABLE))
    return Resource(
        group=group,
        version=version["name"],
        plural=crd["spec"]["names"]["plural"],
        kind=crd["spec"]["names"]["kind"],
        namespaced=crd["spec"]["scope"] == "Namespaced",
        singular=names.get("singular") or "",
        short_names=tuple(names.get("shortNames") or ()),
        categories=tuple(names.get("categories") or ()),
        verbs=VERBS,
        subresources=tuple(below),
        listed_as=crd["spec"]["names"].get("listKind") or "",
    )


def deprecation(crd: Object, version: Object) -> str:
    """Return the deprecation warning for a CRD version, or "" if it is not deprecated."""
    if not version.get("deprecated"):
        return ""
    names = crd["spec"]["names"]
    usual = f"{crd['spec']['group']}/{version['name']} {names['kind']} is deprecated"
    current = [each["name"] for each in served(crd) if not each.get("deprecated")]
    if (best := min([version["name"], *current], key=version_order)) != version["name"]:
        usual += f"; use {crd['spec']['group']}/{best} {names['kind']}"
    return str(version.get("deprecationWarning") or usual)


def schema_of(version: Object) -> Object:
    """Return the `openAPIV3Schema` of a CRD version, or {} if it has none."""
    found: Object = (version.get("schema") or {}).get("openAPIV3Schema") or {}
    return found


def has_usable_ca(crd: Object) -> bool:
    """Return whether the conversion webhook's `caBundle`, if there is one, can be parsed."""
    webhook = (crd["spec"].get("conversion") or {}).get("webhook") or {}
    return certificates.is_usable_bundle((webhook.get("clientConfig") or {}).get("caBundle") or "")
