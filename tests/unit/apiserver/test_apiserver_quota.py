"""ResourceQuota through the API, including concurrent creates."""

from __future__ import annotations

from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest

from cluster.controllers.policy.resourcequota import status_of
from cluster.machinery import meta, resources


@pytest.fixture
def space(api: Any, request: pytest.FixtureRequest) -> str:
    name = request.node.name.replace("_", "-")[:50].strip("-")
    assert api.json("POST", "/api/v1/namespaces", {"metadata": {"name": name}})[0] == 201
    return f"/api/v1/namespaces/{name}"


def limit(api: Any, space: str, name: str = "q", scopes: Any = (), **hard: str) -> None:
    hard = {key.replace("__", "/").replace("_", "."): value for key, value in hard.items()}
    body = {"metadata": {"name": name}, "spec": {"hard": hard, "scopes": list(scopes)}}
    assert api.json("POST", f"{space}/resourcequotas", body)[0] == 201


def used(api: Any, space: str, name: str = "q") -> Any:
    return api.json("GET", f"{space}/resourcequotas/{name}")[1]["status"]["used"]


def pod(name: str, **resources: Any) -> dict[str, Any]:
    container = {"name": "c", "image": "i", "resources": resources}
    return {"metadata": {"name": name}, "spec": {"containers": [container]}}


def test_creates_beyond_the_quota_are_rejected(api: Any, space: str) -> None:
    limit(api, space, count__configmaps="2")
    assert api.json("POST", f"{space}/configmaps", {"metadata": {"name": "a"}})[0] == 201
    api.json("POST", f"{space}/configmaps", {"metadata": {"name": "b"}})
    code, answer = api.json("POST", f"{space}/configmaps", {"metadata": {"name": "c"}})
    assert code == 403
    assert answer["message"] == (
        'configmaps "c" is forbidden: exceeded quota: q, requested: count/configmaps=1, '
        "used: count/configmaps=2, limited: count/configmaps=2"
    )
    assert used(api, space) == {"count/configmaps": "2"}


def test_deletion_frees_quota_at_once(api: Any, space: str) -> None:
    """Invariant: Deleted and finished objects free their quota at once; objects that were not
    stored are not counted.

    Implemented in `quotas.Quotas.charge`.
    """
    limit(api, space, secrets="1")
    for _ in range(3):
        assert api.json("POST", f"{space}/secrets", {"metadata": {"name": "s"}})[0] == 201
        assert api.json("DELETE", f"{space}/secrets/s")[0] == 200
    assert used(api, space) == {"secrets": "0"}


def test_objects_older_than_the_quota_are_counted(api: Any, space: str) -> None:
    for name in ("a", "b"):
        api.json("POST", f"{space}/services", {"metadata": {"name": name},
                 "spec": {"type": "NodePort", "ports": [{"port": 80}]}})  # fmt: skip
    limit(api, space, services_nodeports="2")
    body = {"metadata": {"name": "c"}, "spec": {"type": "NodePort", "ports": [{"port": 80}]}}
    assert api.json("POST", f"{space}/services", body)[0] == 403
    body["spec"]["type"] = "ClusterIP"  # type: ignore[index]
    assert api.json("POST", f"{space}/services", body)[0] == 201


def test_compute_is_summed_and_has_to_be_specified(api: Any, space: str) -> None:
    limit(api, space, requests_cpu="1", limits_memory="1Gi")
    code, answer = api.json("POST", f"{space}/pods", pod("a", requests={"cpu": "600m"}))
    assert code == 403
    assert "failed quota: q: must specify limits.memory for: c" in answer["message"]
    fitting = {"requests": {"cpu": "600m"}, "limits": {"memory": "512Mi"}}
    assert api.json("POST", f"{space}/pods", pod("a", **fitting))[0] == 201
    code, answer = api.json("POST", f"{space}/pods", pod("b", **fitting))
    assert (
        "requested: requests.cpu=600m, used: requests.cpu=600m, limited: requests.cpu=1"
        in (answer["message"])
    )
    assert used(api, space) == {"requests.cpu": "600m", "limits.memory": "512Mi"}


def test_finished_pods_and_pods_of_other_scopes_are_not_counted(api: Any, space: str) -> None:
    limit(api, space, scopes=["BestEffort"], pods="1")
    busy = pod("busy", requests={"cpu": "1"})
    assert api.json("POST", f"{space}/pods", busy)[0] == 201
    assert api.json("POST", f"{space}/pods", pod("a"))[0] == 201
    assert api.json("POST", f"{space}/pods", pod("b"))[0] == 403
    _, current = api.json("GET", f"{space}/pods/a")
    current["status"]["phase"] = "Succeeded"
    assert api.json("PUT", f"{space}/pods/a/status", current)[0] == 200
    assert api.json("POST", f"{space}/pods", pod("b"))[0] == 201


def test_concurrent_creates_get_exactly_the_remaining_quota(api: Any, space: str) -> None:
    """Invariant: Concurrent writes never exceed a quota.

    Implemented in `quotas.Quotas.charge`.
    """
    limit(api, space, configmaps="7")

    def create(number: int) -> int:
        body = {"metadata": {"name": f"c{number}"}}
        return int(api.json("POST", f"{space}/configmaps", body)[0])

    with ThreadPoolExecutor(12) as pool:
        codes = list(pool.map(create, range(24)))
    assert sorted(codes) == [201] * 7 + [403] * 17
    assert used(api, space) == {"configmaps": "7"}


def test_a_dry_run_uses_nothing_but_is_refused_like_a_real_one(api: Any, space: str) -> None:
    limit(api, space, secrets="1")
    dry = f"{space}/secrets?dryRun=All"
    for _ in range(2):
        assert api.json("POST", dry, {"metadata": {"name": "s"}})[0] == 201
    assert api.json("POST", f"{space}/secrets", {"metadata": {"name": "s"}})[0] == 201
    assert api.json("POST", dry, {"metadata": {"name": "t"}})[0] == 403


def test_a_quota_that_counts_itself_can_be_deleted(api: Any, space: str) -> None:
    limit(api, space, resourcequotas="2")
    limit(api, space, "other", secrets="1")
    assert used(api, space) == {"resourcequotas": "2"}
    assert api.json("DELETE", f"{space}/resourcequotas/other")[0] == 200
    assert used(api, space) == {"resourcequotas": "1"}
    assert api.json("DELETE", f"{space}/resourcequotas/q")[0] == 200


def test_a_pod_that_gets_a_deadline_moves_to_the_terminating_scope(api: Any, space: str) -> None:
    limit(api, space, "short", scopes=["Terminating"], pods="1")
    limit(api, space, "long", scopes=["NotTerminating"], pods="1")
    assert api.json("POST", f"{space}/pods", pod("a"))[0] == 201
    _, current = api.json("GET", f"{space}/pods/a")
    current["spec"]["activeDeadlineSeconds"] = 3600
    assert api.json("PUT", f"{space}/pods/a", current)[0] == 200
    assert [used(api, space, name)["pods"] for name in ("short", "long")] == ["1", "0"]
    other = pod("b")
    other["spec"]["activeDeadlineSeconds"] = 60
    assert api.json("POST", f"{space}/pods", other)[0] == 403


def test_a_claim_counts_for_its_current_and_target_class(api: Any, space: str) -> None:
    for name in ("gold", "silver"):
        term = {"scopeName": "VolumeAttributesClass", "operator": "In", "values": [name]}
        spec = {
            "hard": {"persistentvolumeclaims": "1"},
            "scopeSelector": {"matchExpressions": [term]},
        }
        body = {"metadata": {"name": name}, "spec": spec}
        assert api.json("POST", f"{space}/resourcequotas", body)[0] == 201
    claim = {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "1Gi"}},
        "volumeAttributesClassName": "gold",
    }
    api.json("POST", f"{space}/persistentvolumeclaims", {"metadata": {"name": "c"}, "spec": claim})
    _, current = api.json("GET", f"{space}/persistentvolumeclaims/c")
    current["status"] = {"phase": "Bound", "currentVolumeAttributesClassName": "gold"}
    path = f"{space}/persistentvolumeclaims/c"
    assert api.json("PUT", f"{path}/status", current)[0] == 200
    _, current = api.json("GET", path)
    current["spec"]["volumeAttributesClassName"] = "silver"
    assert api.json("PUT", path, current)[0] == 200
    counts = [used(api, space, name)["persistentvolumeclaims"] for name in ("gold", "silver")]
    assert counts == ["1", "1"]


def test_requested_devices_are_counted_by_class(api: Any, space: str) -> None:
    limited = "gold.deviceclass.resource.k8s.io/devices"
    body = {"metadata": {"name": "q"}, "spec": {"hard": {limited: "4"}}}
    assert api.json("POST", f"{space}/resourcequotas", body)[0] == 201
    path = f"/apis/resource.k8s.io/v1{space.removeprefix('/api/v1')}/resourceclaims"

    def asks(name: str, **gold: Any) -> int:
        asked = {"deviceClassName": "gold", "allocationMode": "ExactCount", **gold}
        alternatives = [
            {"name": "a", "deviceClassName": "silver", "allocationMode": "All"},
            {"name": "b", **asked},
        ]
        requests = [{"name": "r", "firstAvailable": alternatives}, {"name": "s", "exactly": asked}]
        spec = {"devices": {"requests": requests}}
        code: int = api.json("POST", path, {"metadata": {"name": name}, "spec": spec})[0]
        return code

    assert asks("two", count=1) == 201
    assert used(api, space) == {limited: "2"}
    assert asks("all", allocationMode="All") == 403
    assert asks("four", count=2) == 403


def test_a_pod_that_is_stuck_terminating_frees_its_quota_once(api: Any, space: str) -> None:
    limit(api, space, pods="2")
    for name in ("stuck", "running"):
        body = pod(name)
        body["metadata"]["finalizers"] = ["ex.test/a"]
        body["spec"] |= {"nodeName": "lost", "terminationGracePeriodSeconds": 3600}
        assert api.json("POST", f"{space}/pods", body)[0] == 201
    assert api.json("DELETE", f"{space}/pods/stuck")[0] == 200
    assert api.json("POST", f"{space}/pods", pod("new"))[0] == 403
    assert api.json("DELETE", f"{space}/pods/stuck?gracePeriodSeconds=0")[0] == 200
    assert api.json("POST", f"{space}/pods", pod("new"))[0] == 201
    stuck = api.json("GET", f"{space}/pods/stuck")[1]
    del stuck["metadata"]["finalizers"]
    assert api.json("PUT", f"{space}/pods/stuck", stuck)[0] == 200
    assert used(api, space) == {"pods": "2"}
    assert api.json("DELETE", f"{space}/pods/new")[0] == 200
    assert used(api, space) == {"pods": "1"}


def test_a_recount_omits_pods_whose_grace_period_has_expired() -> None:
    deleted = {"deletionTimestamp": meta.format_time(1000), "deletionGracePeriodSeconds": 30}
    found = {"metadata": {}, "spec": {"hard": {"pods": "1", "count/pods": "1"}}}
    pods = [resources.find("pods")]
    for now_s, expected in ((1030, "1"), (1031, "0")):
        status = status_of(found, pods, lambda *_: [{"metadata": deleted}], now_s=now_s)
        assert status["used"] == {"pods": expected, "count/pods": "1"}
