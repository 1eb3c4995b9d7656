"""ResourceClaims generated for pods, and the reservations of claims."""

from cluster.client import Informers
from cluster.controllers.framework import Context
from cluster.controllers.workloads.resource_claims import (
    CLAIMS,
    FINALIZER,
    POD_CLAIM_NAME,
    TEMPLATES,
    ResourceClaimController,
    claim_of,
)

SLICES = "resourceslices.resource.k8s.io"
REQUEST = {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu"}}]}}


def pod(name, **claim):
    container = {"name": "c", "image": "i", "resources": {"claims": [{"name": "gpu"}]}}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"containers": [container], "resourceClaims": [{"name": "gpu", **claim}]},
    }


def template(name):
    labels = {"labels": {"made": "yes"}}
    return {
        "apiVersion": "resource.k8s.io/v1",
        "kind": "ResourceClaimTemplate",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"metadata": labels, "spec": REQUEST},
    }


async def the_claim(plane):
    async def check():
        found = await plane.items(CLAIMS)
        return found[0] if found else None

    return await plane.until(check)


def test_a_template_creates_a_claim_that_is_deleted_with_the_pod(control_plane):
    async def test(plane):
        await plane.manager()
        await plane.client.create("pods", pod("p", resourceClaimTemplateName="t"))

        async def refused():
            events = await plane.items("events")
            return [e for e in events if e["reason"] == "FailedResourceClaimCreation"]

        (event,) = await plane.until(refused)
        assert event["message"].startswith("PodResourceClaim gpu: ")
        await plane.client.create(TEMPLATES, template("t"))
        claim = await the_claim(plane)
        metadata = claim["metadata"]
        assert metadata["name"].startswith("p-gpu-")
        assert metadata["annotations"][POD_CLAIM_NAME] == "gpu"
        assert metadata["labels"] == {"made": "yes"}
        assert metadata["ownerReferences"][0]["name"] == "p"

        async def told():
            status = (await plane.client.get("pods", "p", "default")).get("status") or {}
            return status.get("resourceClaimStatuses")

        assert await plane.until(told) == [{"name": "gpu", "resourceClaimName": metadata["name"]}]
        done = {"status": {"phase": "Succeeded"}}
        await plane.client.patch("pods", "p", done, "default", subresource="status")
        await plane.gone(CLAIMS, metadata["name"])

    control_plane(test)


def test_finished_pods_release_their_claim_and_it_is_deallocated(control_plane):
    async def test(plane):
        await plane.manager()
        body = {
            "apiVersion": "resource.k8s.io/v1",
            "kind": "ResourceClaim",
            "metadata": {"name": "shared", "namespace": "default", "finalizers": [FINALIZER]},
            "spec": REQUEST,
        }
        await plane.client.create(CLAIMS, body)
        holders = []
        for name in ("a", "b"):
            made = await plane.client.create("pods", pod(name, resourceClaimName="shared"))
            uid = made["metadata"]["uid"]
            holders.append({"resource": "pods", "name": name, "uid": uid})
        result = {"request": "r", "driver": "d.example.com", "pool": "p", "device": "x"}
        patch = {
            "metadata": {"finalizers": [FINALIZER]},
            "status": {"allocation": {"devices": {"results": [result]}}, "reservedFor": holders},
        }
        await plane.client.patch(CLAIMS, "shared", patch, "default", subresource="status")

        async def held():
            return (await plane.client.get(CLAIMS, "shared", "default")).get("status") or {}

        await plane.client.delete("pods", "a", "default", grace_period_s=0)

        async def by_one():
            status = await held()
            return len(status.get("reservedFor") or ()) == 1 and status

        status = await plane.until(by_one)
        assert status["reservedFor"] == [holders[1]]
        assert status["allocation"]
        done = {"status": {"phase": "Failed"}}
        await plane.client.patch("pods", "b", done, "default", subresource="status")

        async def free():
            found = await plane.client.get(CLAIMS, "shared", "default")
            status = found.get("status") or {}
            return not status.get("allocation") and not found["metadata"].get("finalizers")

        await plane.until(free)

    control_plane(test)


def test_pods_are_evicted_from_tainted_devices_unless_tolerated(control_plane):
    async def test(plane):
        only = ["device-taint-eviction"]
        await plane.manager(controllers=only, use_service_account_credentials=True)
        head = {"apiVersion": "resource.k8s.io/v1"}
        device = {"driver": "d.example", "pool": "p", "device": "d0"}
        pool = {"name": "p", "generation": 1, "resourceSliceCount": 1}
        spec = {"driver": "d.example", "pool": pool, "allNodes": True, "devices": [{"name": "d0"}]}
        published = {**head, "kind": "ResourceSlice", "metadata": {"name": "s"}, "spec": spec}
        await plane.client.create(SLICES, published)
        labels = {"resource.kubernetes.io/admin-access": "true"}
        await plane.client.patch("namespaces", "default", {"metadata": {"labels": labels}})
        for name, tolerations in (("leaves", []), ("stays", [{"operator": "Exists"}])):
            metadata = {"name": name, "namespace": "default"}
            claim = {**head, "kind": "ResourceClaim", "metadata": metadata, "spec": REQUEST}
            claim = await plane.client.create(CLAIMS, claim)
            wanted = pod(name, resourceClaimName=name)
            wanted["spec"]["nodeName"] = "n"
            uid = (await plane.client.create("pods", wanted))["metadata"]["uid"]
            result = {"request": "r", "adminAccess": True, "tolerations": tolerations, **device}
            user = {"resource": "pods", "name": name, "uid": uid}
            status = {"allocation": {"devices": {"results": [result]}}, "reservedFor": [user]}
            await plane.client.update(CLAIMS, {**claim, "status": status}, subresource="status")
        taint = {"key": "broken", "effect": "NoExecute"}
        change = {"spec": {"devices": [{"name": "d0", "taints": [taint]}]}}
        changed = await plane.client.patch(SLICES, "s", change)
        assert changed["spec"]["devices"][0]["taints"][0]["timeAdded"]

        async def leaving():
            found = await plane.items("pods")
            return {p["metadata"]["name"] for p in found if p["metadata"].get("deletionTimestamp")}

        assert await plane.until(leaving) == {"leaves"}

    control_plane(test)


async def with_stale_caches(plane):
    """Return a controller whose caches show pod `p` and its template, and never change."""
    await plane.client.create(TEMPLATES, template("t"))
    await plane.client.create("pods", pod("p", resourceClaimTemplateName="t"))
    informers = Informers(plane.client)
    controller = ResourceClaimController(Context(plane.client, plane.seams, informers))
    try:
        for watch in controller.watches():
            await informers.of(watch.resource).synced()
    finally:
        await informers.stop()
    return controller


def test_a_stale_cache_does_not_cause_a_second_claim(control_plane):
    async def test(plane):
        controller = await with_stale_caches(plane)
        await controller.reconcile("pod:default/p")
        await controller.reconcile("pod:default/p")
        assert len(await plane.items(CLAIMS)) == 1

    control_plane(test)


def test_a_pod_does_not_use_a_foreign_claim_that_has_the_name_of_its_own(control_plane):
    async def test(plane):
        controller = await with_stale_caches(plane)
        foreign = claim_of(await plane.client.get("pods", "p", "default"), "gpu", template("t"))
        del foreign["metadata"]["ownerReferences"]
        await plane.client.create(CLAIMS, foreign)
        await controller.reconcile("pod:default/p")
        (own,) = [c for c in await plane.items(CLAIMS) if c["metadata"].get("ownerReferences")]
        status = (await plane.client.get("pods", "p", "default"))["status"]
        assert status["resourceClaimStatuses"][0]["resourceClaimName"] == own["metadata"]["name"]

    control_plane(test)
