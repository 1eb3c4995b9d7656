"""Each API server has a Lease that says that it runs."""

from __future__ import annotations

from typing import Any

from patience import eventually

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
OF_SERVERS = f"{LEASES}?labelSelector=apiserver.kubernetes.io/identity%3Dkube-apiserver"


def found(api: Any) -> list[Any]:
    return list(api.json("GET", OF_SERVERS)[1]["items"])


def test_a_restarted_server_reuses_its_lease_and_removes_expired_ones(
    api: Any,
) -> None:
    (first,) = eventually(lambda: found(api))
    assert first["metadata"]["name"].startswith("apiserver-")
    assert first["metadata"]["labels"]["kubernetes.io/hostname"] == "api-0"
    labels = {"apiserver.kubernetes.io/identity": "kube-apiserver"}
    spec = {"renewTime": "2020-01-01T00:00:00.000000Z", "leaseDurationSeconds": 3600}
    old = {"metadata": {"name": "apiserver-old", "labels": labels}, "spec": spec}
    assert api.json("POST", LEASES, old)[0] == 201
    api.stop()
    api.start()

    def taken_up() -> Any:
        leases = found(api)
        holders = {each["spec"].get("holderIdentity") for each in leases}
        return len(leases) == 1 and holders != {first["spec"]["holderIdentity"]}

    eventually(taken_up)
    assert found(api)[0]["metadata"]["uid"] == first["metadata"]["uid"]
