"""The quota controller corrects usage that admission alone cannot track."""

import pytest

from cluster.machinery.status import ApiError

GPUS = "requests.example.com/gpu"
CLAIMS = "resourceclaims.resource.k8s.io"


def claim(name, count, **metadata):
    exactly = {"deviceClassName": "gpus", "count": count}
    return {
        "apiVersion": "resource.k8s.io/v1",
        "kind": "ResourceClaim",
        "metadata": {"name": name, "namespace": "default", **metadata},
        "spec": {"devices": {"requests": [{"name": "r", "exactly": exactly}]}},
    }


def made_for(name, uid):
    owner = {"apiVersion": "v1", "kind": "Pod", "name": name, "uid": uid, "controller": True}
    notes = {"resource.kubernetes.io/extended-resource-claim": "true"}
    return {"annotations": notes, "ownerReferences": [owner]}


def test_device_quota_is_released_when_the_pod_is_deleted_before_its_claim(control_plane):
    async def test(plane):
        await plane.manager(controllers=["resourcequota"], use_service_account_credentials=True)
        device_class = {"apiVersion": "resource.k8s.io/v1", "kind": "DeviceClass"}
        await plane.client.create(
            "deviceclasses.resource.k8s.io",
            device_class
            | {"metadata": {"name": "gpus"}, "spec": {"extendedResourceName": "example.com/gpu"}},
        )
        metadata = {"name": "q", "namespace": "default"}
        quota = {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": metadata}
        await plane.client.create("resourcequotas", quota | {"spec": {"hard": {GPUS: "3"}}})

        def uses(count):
            async def check():
                found = await plane.client.get("resourcequotas", "q", "default")
                return (found.get("status") or {}).get("used") == {GPUS: count}

            return check

        await plane.until(uses("0"))
        await plane.client.create(CLAIMS, claim("of-a-pod", 2, **made_for("gone", "u")))
        await plane.client.create(CLAIMS, claim("own", 1))
        with pytest.raises(ApiError, match="exceeded quota"):
            await plane.client.create(CLAIMS, claim("more", 1))
        await plane.client.delete(CLAIMS, "of-a-pod", "default")
        await plane.until(uses("1"))

    control_plane(test)
