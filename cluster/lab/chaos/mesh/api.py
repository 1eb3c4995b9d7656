"""Installs the Chaos Mesh CRDs, and reads and writes their objects.

The functions raise ApiError or ClientError. A write fails with a conflict if the object has
changed.
"""

from __future__ import annotations

from importlib import resources

from cluster.client import Client
from cluster.lab.chaos.mesh import definitions
from cluster.machinery import meta
from cluster.machinery.codec import yaml_codec
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource

DEFINITIONS = "customresourcedefinitions.apiextensions.k8s.io"
FINALIZER = "chaos.raykube.dev/faults"
"""Set only while an object's faults may be in force."""


def resource(kind: str) -> Resource:
    return Resource(
        group=definitions.GROUP, version="v1alpha1", plural=definitions.plural(kind), kind=kind,
        namespaced=True, singular=kind.lower(), short_names=(), categories=(), verbs=(),
        subresources=(),
    )  # fmt: skip


async def owners(client: Client) -> dict[str, bool]:
    """Return each installed Chaos Mesh kind, mapped to whether raykube installed its CRD."""
    found = {}
    for kind in definitions.FIELDS:
        if crd := await client.find(DEFINITIONS, f"{definitions.plural(kind)}.{definitions.GROUP}"):
            found[kind] = definitions.is_ours(crd)
    return found


async def install(client: Client) -> None:
    """Install the admission policies and then the CRDs, so that the policies see every object."""
    policies = resources.files(__package__).joinpath("policies.yaml").read_bytes()
    for obj in yaml_codec.decode_all(policies):
        plural = f"{obj['kind'].lower()}s".replace("policys", "policies")
        named = f"{plural}.admissionregistration.k8s.io"
        await client.patch(named, meta.name(obj), obj, kind="apply", force=True)
    for obj in map(definitions.definition, definitions.FIELDS):
        await client.patch(DEFINITIONS, meta.name(obj), obj, kind="apply", force=True)


async def list_all(client: Client) -> list[Object]:
    """List the Chaos Mesh objects of every kind, oldest first."""
    found = []
    for kind in definitions.FIELDS:
        head = {"apiVersion": definitions.API_VERSION, "kind": kind}
        found += [head | obj for obj in (await client.list(resource(kind)))["items"]]
    return sorted(found, key=lambda obj: str(obj["metadata"]["creationTimestamp"]))


async def patch_metadata(client: Client, obj: Object, changes: Object) -> Object:
    patch = {"metadata": changes | {"resourceVersion": obj["metadata"]["resourceVersion"]}}
    return await client.patch(resource(obj["kind"]), meta.name(obj), patch, meta.namespace(obj))


async def set_finalizer(client: Client, obj: Object, *, present: bool) -> Object:
    if (FINALIZER in meta.finalizers(obj)) == present:
        return obj
    others = [name for name in meta.finalizers(obj) if name != FINALIZER]
    return await patch_metadata(client, obj, {"finalizers": others + [FINALIZER] * present})


async def set_status(client: Client, obj: Object, status: Object) -> Object:
    if status == obj.get("status"):
        return obj
    changed = obj | {"status": status}
    return await client.update(resource(obj["kind"]), changed, subresource="status")
