"""Beta versions that `runtime_config` enables, and admission that feature gates disable."""

import pytest
from api_fixture import RunningApi

from cluster.machinery.builtin import table
from cluster.machinery.conversion import beta

GROUP = "/apis/resource.k8s.io"


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    running = RunningApi(
        tmp_path_factory.mktemp("api"),
        runtime_config=list(table.OPTIONAL),
        feature_gates={"PodTopologyLabelsAdmission": False},
    )
    yield running
    running.close()


def create(api, path, name, **spec):
    return api.json("POST", path, {"metadata": {"name": name}, "spec": spec})


def claims(version, namespace="default"):
    return f"{GROUP}/{version}/namespaces/{namespace}/resourceclaims"


def test_discovery_prefers_v1_and_every_beta_resource_can_be_listed(api):
    group = api.json("GET", GROUP)[1]
    assert [each["version"] for each in group["versions"]] == ["v1", "v1beta2", "v1beta1"]
    assert group["preferredVersion"]["version"] == "v1"
    for name in table.OPTIONAL:
        assert api.json("GET", f"/apis/{name}")[1]["apiVersion"] == name.rpartition("/")[0]
    (address,) = api.json("GET", "/apis/networking.k8s.io/v1beta1/ipaddresses")[1]["items"]
    assert address["spec"]["parentRef"]["name"] == "kubernetes"
    for version in beta.VERSIONS:
        assert api.json("GET", f"/openapi/v3/apis/{version}")[0] == 200


def test_a_claim_has_the_shape_of_the_version_that_reads_it(api):
    either = {
        "name": "b",
        "deviceClassName": "",
        "firstAvailable": [{"name": "x", "deviceClassName": "c"}],
    }
    requests = [{"name": "a", "deviceClassName": "gpu"}, either]
    code, made = create(api, claims("v1beta1"), "shape", devices={"requests": requests})
    exact = {"deviceClassName": "gpu", "allocationMode": "ExactCount", "count": 1}
    assert code == 201, made
    assert made["spec"]["devices"]["requests"][0] == {"name": "a", **exact}
    for version in ("v1", "v1beta2", "v1beta1"):
        path = f"{claims(version)}/shape"
        found = api.json("GET", path)[1]
        first, second = found["spec"]["devices"]["requests"]
        assert first.get("exactly") == (None if version == "v1beta1" else exact)
        assert "exactly" not in second
        found["metadata"]["labels"] = {version: "yes"}
        assert api.json("PUT", path, found)[0] == 200


def test_a_slice_of_v1beta1_is_validated_and_stored_as_v1(api):
    taint = {"key": "k", "effect": "NoSchedule"}
    pool = {"name": "p", "generation": 1, "resourceSliceCount": 1}
    spec = {"driver": "d.test", "pool": pool, "allNodes": True}
    path = f"{GROUP}/v1beta1/resourceslices"
    bad = [{"name": "d", "basic": {"attributes": {"a": {}}}}]
    assert create(api, path, "bad", devices=bad, **spec)[0] == 422
    good = [{"name": "d", "basic": {"attributes": {"a": {"int": 1}}, "taints": [taint]}}]
    assert create(api, path, "good", devices=good, **spec)[0] == 201
    (device,) = api.json("GET", f"{GROUP}/v1/resourceslices/good")[1]["spec"]["devices"]
    assert device["attributes"] == {"a": {"int": 1}}
    assert device["taints"][0]["timeAdded"]


def test_admin_access_and_quotas_apply_to_every_version(api):
    request = {"name": "a", "deviceClassName": "gpu"}
    admin = {"requests": [{**request, "adminAccess": True}]}
    assert "admin-access" in create(api, claims("v1beta1"), "admin", devices=admin)[1]["message"]
    create(api, "/api/v1/namespaces", "limited")
    hard = {"gpu.deviceclass.resource.k8s.io/devices": "2"}
    assert create(api, "/api/v1/namespaces/limited/resourcequotas", "q", hard=hard)[0] == 201
    old = {"requests": [request]}
    new = {"requests": [{"name": "a", "exactly": {"deviceClassName": "gpu"}}]}
    writes = (("v1beta1", old), ("v1beta2", new), ("v1beta1", old), ("v1", new))
    codes = [
        create(api, claims(version, "limited"), f"c{number}", devices=devices)[0]
        for number, (version, devices) in enumerate(writes)
    ]
    assert codes == [201, 201, 403, 403]


def test_a_feature_gate_disables_its_admission_plugin(api):
    node = {"metadata": {"name": "n", "labels": {"topology.kubernetes.io/zone": "z"}}}
    assert api.json("POST", "/api/v1/nodes", node)[0] == 201
    containers = [{"name": "c", "image": "i"}]
    code, pod = create(
        api, "/api/v1/namespaces/default/pods", "p", nodeName="n", containers=containers
    )
    assert (code, pod["metadata"].get("labels")) == (201, None)
