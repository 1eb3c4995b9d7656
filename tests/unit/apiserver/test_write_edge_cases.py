"""Edge cases of writes. Expected values are kube-apiserver 1.36's."""

from __future__ import annotations

import itertools
import json
from collections.abc import Iterator
from typing import Any

import pytest
from api_fixture import RunningApi
from patience import eventually

from cluster.machinery.apply import elements, sets
from cluster.machinery.meta import Object

DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"
CONTAINERS = [{"name": "a", "image": "a"}]
TEMPLATE = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": CONTAINERS}}
WORKLOAD = {"selector": {"matchLabels": {"a": "b"}}, "template": TEMPLATE}
JOB = {"template": {"spec": {"containers": CONTAINERS, "restartPolicy": "Never"}}}
OWNER = {"apiVersion": "v1", "kind": "Pod", "name": "a", "uid": "1"}
STRING, INTEGER = {"type": "string"}, {"type": "integer"}
KINDS = {
    "Box": ("ex.test/v1", "boxes"),
    "ConfigMap": ("v1", "configmaps"),
    "ControllerRevision": ("apps/v1", "controllerrevisions"),
    "CronJob": ("batch/v1", "cronjobs"),
    "DaemonSet": ("apps/v1", "daemonsets"),
    "Deployment": ("apps/v1", "deployments"),
    "EndpointSlice": ("discovery.k8s.io/v1", "endpointslices"),
    "HorizontalPodAutoscaler": ("autoscaling/v2", "horizontalpodautoscalers"),
    "Job": ("batch/v1", "jobs"),
    "Lease": ("coordination.k8s.io/v1", "leases"),
    "LimitRange": ("v1", "limitranges"),
    "Pod": ("v1", "pods"),
    "PodDisruptionBudget": ("policy/v1", "poddisruptionbudgets"),
    "ReplicationController": ("v1", "replicationcontrollers"),
    "ResourceClaim": ("resource.k8s.io/v1", "resourceclaims"),
    "Service": ("v1", "services"),
    "ServiceAccount": ("v1", "serviceaccounts"),
    "StatefulSet": ("apps/v1", "statefulsets"),
}
PATCHES = {
    "json": "json-patch+json",
    "merge": "merge-patch+json",
    "strategic": "strategic-merge-patch+json",
    "apply": "apply-patch+yaml",
}
_numbers = itertools.count()


def struct(**properties: Any) -> Object:
    return {"type": "object", "properties": properties}


def box_definition(plural: str = "boxes", **properties: Any) -> Object:
    scale = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    version = {"served": True, "schema": {"openAPIV3Schema": struct(**properties)}}
    version["subresources"] = {"status": {}, "scale": scale}
    versions = [version | {"name": name, "storage": name == "v1"} for name in ("v1", "v2")]
    names = {"plural": plural, "kind": plural[:-2].title()}
    spec = {"group": "ex.test", "scope": "Namespaced", "names": names, "versions": versions}
    return {"metadata": {"name": f"{plural}.ex.test"}, "spec": spec}


@pytest.fixture(scope="module")
def api(tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningApi]:
    gates = {"MaxUnavailableStatefulSet": False}
    running = RunningApi(tmp_path_factory.mktemp("api"), feature_gates=gates)
    numbers = {"type": "array", "items": INTEGER, "x-kubernetes-list-type": "set"}
    spec = struct(
        replicas=INTEGER,
        note=STRING,
        data=STRING | {"format": "byte"},
        source=struct(a=STRING, b=STRING) | {"oneOf": [{"required": ["a"]}, {"required": ["b"]}]},
        groups={"type": "object", "additionalProperties": numbers},
        template=struct(metadata=struct(labels={"type": "object"})),
        embedded={
            "type": "object",
            "x-kubernetes-embedded-resource": True,
            "x-kubernetes-preserve-unknown-fields": True,
        },
        free={"x-kubernetes-preserve-unknown-fields": True},
    )
    try:
        definition = box_definition(spec=spec, status=struct(replicas=INTEGER))
        assert running.json("POST", DEFINITIONS, definition)[0] == 201
        accounts = "/api/v1/namespaces/default/serviceaccounts"
        running.json("POST", accounts, {"metadata": {"name": "default"}})
        eventually(lambda: running.json("GET", "/apis/ex.test/v2/boxes")[0] == 200)
        yield running
    finally:
        running.close()


class Subject:
    """One object with a unique name. Each request sets `code`, `body` and `warnings`."""

    def __init__(self, api: RunningApi, kind: str) -> None:
        self.api, self.kind, self.name = api, kind, f"o{next(_numbers)}"
        self.version, self._plural = KINDS[kind]

    def send(self, method: str, suffix: str, body: Any = None, type_: str = "json") -> Subject:
        root = "apis" if "/" in self.version else "api"
        path = f"/{root}/{self.version}/namespaces/default/{self._plural}{suffix}"
        data = None if body is None else json.dumps(body).encode()
        self.code, headers, text = self.api.raw(
            method, path, data, {"Content-Type": f"application/{type_}"}
        )
        self.body, self.warnings = json.loads(text), headers.get("warning", "")
        return self

    def manifest(self, metadata: Object | None = None, **fields: Any) -> Object:
        head = {"apiVersion": self.version, "kind": self.kind}
        return head | {"metadata": {"name": self.name, **(metadata or {})}, **fields}

    def create(self, **fields: Any) -> Subject:
        return self.send("POST", "?fieldManager=creator", self.manifest(**fields))

    def patch(self, type_: str, body: Any, subresource: str = "", by: str = "patcher") -> Subject:
        suffix = f"/{self.name}{subresource}?fieldManager={by}"
        return self.send("PATCH", suffix, body, PATCHES[type_])

    def apply(self, by: str, subresource: str = "", **fields: Any) -> Subject:
        return self.patch("apply", self.manifest(**fields), subresource, by)

    def get(self) -> Subject:
        return self.send("GET", f"/{self.name}")

    def owned(self, manager: str) -> set[str]:
        entries = [e for e in self.body["metadata"]["managedFields"] if e["manager"] == manager]
        return {elements.display(path) for e in entries for path in sets.paths(e["fieldsV1"])}

    @property
    def causes(self) -> list[str]:
        return [f"{c['field']} {c['reason']}" for c in self.body["details"]["causes"]]


# -- what Go serializes --------------------------------------------------------------------------


def test_a_json_patch_finds_the_structs_that_go_always_serializes(api: RunningApi) -> None:
    cron = Subject(api, "CronJob").create(spec={"schedule": "@daily", "jobTemplate": {"spec": JOB}})
    assert cron.body["spec"]["jobTemplate"]["metadata"] == {}
    path = "/spec/jobTemplate/spec/template/metadata/annotations"
    assert cron.patch("json", [{"op": "add", "path": path, "value": {"a": "b"}}]).code == 200


def test_timestamps_are_stored_in_utc(api: RunningApi) -> None:
    lease = Subject(api, "Lease").create(spec={"renewTime": "2020-01-01T02:00:00.000001+02:00"})
    assert lease.body["spec"]["renewTime"] == "2020-01-01T00:00:00.000001Z"
    status = {"status": {"disruptedPods": {"a": "2020-01-01T00:00:00.5Z"}}}
    budget = Subject(api, "PodDisruptionBudget").create().patch("merge", status, "/status")
    assert budget.body["status"]["disruptedPods"] == {"a": "2020-01-01T00:00:00Z"}


def test_resource_lists_are_rounded_up_to_thousandths(api: RunningApi) -> None:
    container = CONTAINERS[0] | {"resources": {"limits": {"cpu": "0.0001"}}}
    pod = Subject(api, "Pod").create(spec={"containers": [container]})
    assert pod.body["spec"]["containers"][0]["resources"]["limits"] == {"cpu": "1m"}


def test_an_empty_string_in_a_pointer_field_is_not_defaulted(api: RunningApi) -> None:
    job = Subject(api, "Job").create(spec=JOB | {"completionMode": ""})
    assert job.causes == ["spec.completionMode FieldValueNotSupported"]


def test_fields_of_disabled_features_are_dropped(api: RunningApi) -> None:
    container = CONTAINERS[0] | {"lifecycle": {"stopSignal": "SIGUSR1"}}
    spec = WORKLOAD | {"template": TEMPLATE | {"spec": {"containers": [container]}}}
    spec["updateStrategy"] = {"rollingUpdate": {"maxUnavailable": 2}}
    stored = Subject(api, "StatefulSet").create(spec=spec).body["spec"]
    assert stored["updateStrategy"]["rollingUpdate"] == {"partition": 0}
    assert "lifecycle" not in stored["template"]["spec"]["containers"][0]


# -- managedFields and apply ---------------------------------------------------------------------


def test_a_creator_owns_what_differs_from_the_empty_object(api: RunningApi) -> None:
    owned = Subject(api, "Deployment").create(spec=WORKLOAD).owned("creator")
    assert ".spec.strategy.type" in owned
    assert not owned & {".spec", ".spec.strategy", ".spec.template.spec"}
    box = Subject(api, "Box").create(spec={"note": "a"})
    assert box.owned("creator") == {".spec", ".spec.note"}


def test_an_applied_null_is_owned_and_conflicts(api: RunningApi) -> None:
    lease = Subject(api, "Lease").apply("one", spec={"holderIdentity": None})
    assert lease.owned("one") == {".spec.holderIdentity"}
    lease.patch("merge", {"spec": {"holderIdentity": "a"}})
    assert lease.apply("one", spec={"holderIdentity": None}).code == 409


def test_an_applied_null_is_invalid_in_a_custom_resource(api: RunningApi) -> None:
    box = Subject(api, "Box").apply("one", spec={"template": {"metadata": None}})
    assert box.causes == ["spec.template.metadata FieldValueTypeInvalid"]
    assert box.create(spec={"template": {"metadata": None}}).body["spec"] == {"template": {}}


def test_an_apply_needs_metadata_only_to_create(api: RunningApi) -> None:
    subject = Subject(api, "ConfigMap")
    config = subject.manifest(data={"a": "b"}) | {"metadata": None}
    assert subject.patch("apply", config).code == 400
    assert subject.create().patch("apply", config).body["data"] == {"a": "b"}


def test_an_apply_keeps_a_field_that_is_owned_through_another_version(api: RunningApi) -> None:
    box = Subject(api, "Box").apply("one", spec={"note": "a", "replicas": 1})
    box.version = "ex.test/v2"
    box.apply("two", spec={"note": "a"})
    box.version = "ex.test/v1"
    assert box.apply("one", spec={}).body["spec"] == {"note": "a"}


def test_an_apply_keeps_duplicate_items_that_it_does_not_name(api: RunningApi) -> None:
    env = [{"name": "A", "value": "1"}, {"name": "A", "value": "2"}]

    def spec(variables: list[Object]) -> Object:
        containers = [CONTAINERS[0] | {"env": variables}]
        return WORKLOAD | {"template": TEMPLATE | {"spec": {"containers": containers}}}

    deployment = Subject(api, "Deployment").create(spec=spec(env))
    stored = deployment.apply("one", spec=spec([{"name": "B"}])).body["spec"]["template"]["spec"]
    assert stored["containers"][0]["env"] == [*env, {"name": "B"}]


def test_a_status_writer_owns_the_labels_that_it_may_change(api: RunningApi) -> None:
    change = {"metadata": {"labels": {"a": "b"}}, "status": {"podIP": "192.0.2.1"}}
    pod = Subject(api, "Pod").create(spec={"containers": CONTAINERS})
    owned = pod.patch("merge", change, "/status").owned("patcher")
    assert {".metadata.labels.a", ".status.podIPs"} <= owned


def test_scaling_takes_over_only_replicas_that_have_an_owner(api: RunningApi) -> None:
    deployment = Subject(api, "Deployment").apply("one", spec=WORKLOAD)
    deployment.patch("merge", {"spec": {"replicas": 2}}, "/scale")
    assert deployment.get().owned("patcher") == set()
    scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "spec": {"replicas": 3}}
    assert "before-first-apply" in deployment.patch("apply", scale, "/scale").body["message"]
    assert deployment.patch("merge", {"spec": {"replicas": 0}}, "/scale").body["spec"] == {}


# -- updates, patches and deletions --------------------------------------------------------------


def test_a_strategic_patch_copies_a_new_list_without_merging(api: RunningApi) -> None:
    owners = [OWNER, OWNER | {"name": "b"}]
    subject = Subject(api, "ConfigMap").create()
    subject.patch("strategic", {"metadata": {"ownerReferences": owners}})
    assert subject.body["metadata"]["ownerReferences"] == owners


def test_repeated_owner_references_are_removed_with_a_warning(api: RunningApi) -> None:
    subject = Subject(api, "ConfigMap").create(metadata={"ownerReferences": [OWNER, OWNER]})
    assert subject.body["metadata"]["ownerReferences"] == [OWNER]
    assert "duplicate UID(s) observed: 1" in subject.warnings


def test_an_update_needs_the_name_and_may_change_generate_name(api: RunningApi) -> None:
    subject = Subject(api, "ConfigMap").create()
    assert subject.send("PUT", f"/{subject.name}", {"metadata": {}}).code == 400
    subject.patch("merge", {"metadata": {"generateName": "a-", "namespace": None}})
    assert subject.body["metadata"]["generateName"] == "a-"


def test_false_in_place_of_an_unset_pointer_is_a_change_of_a_pod(api: RunningApi) -> None:
    pod = Subject(api, "Pod").create(spec={"containers": CONTAINERS})
    pod.patch("merge", {"spec": {"shareProcessNamespace": False}})
    assert pod.causes == ["spec FieldValueForbidden"]


def test_a_deletion_returns_the_objects_that_upstream_returns(api: RunningApi) -> None:
    pod = Subject(api, "Pod").create(spec={"containers": CONTAINERS})
    assert pod.send("DELETE", f"/{pod.name}").body["metadata"]["deletionGracePeriodSeconds"] == 0
    assert pod.get().code == 404
    claim = Subject(api, "ResourceClaim").create()
    assert claim.send("DELETE", f"/{claim.name}").body["kind"] == "ResourceClaim"


def test_an_update_creates_a_service(api: RunningApi) -> None:
    service = Subject(api, "Service")
    manifest = service.manifest(spec={"ports": [{"port": 80}], "externalName": "a"})
    assert service.send("PUT", f"/{service.name}", manifest).code == 201
    assert "externalName is ignored" in service.patch("merge", {}).warnings


def test_a_service_account_keeps_only_the_names_of_its_secrets(api: RunningApi) -> None:
    account = Subject(api, "ServiceAccount").create(secrets=[{"name": "a", "kind": "Secret"}])
    assert account.body["secrets"] == [{"name": "a"}]


def test_the_generation_of_an_endpoint_slice_counts_labels(api: RunningApi) -> None:
    slice_ = Subject(api, "EndpointSlice").create(addressType="IPv4")
    slice_.patch("merge", {"metadata": {"labels": {"a": "b"}}})
    assert slice_.body["metadata"]["generation"] == 2


# -- custom resources ----------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("spec", "cause"),
    [
        ({"replicas": -1}, ".spec.replicas FieldValueInvalid"),
        ({"data": ""}, "spec.data FieldValueTypeInvalid"),
        ({"source": {"a": "", "b": ""}}, "<nil> FieldValueInvalid"),
        ({"groups": {"g": [1, 1]}}, "spec.groups[g][1] FieldValueDuplicate"),
    ],
)
def test_the_causes_of_a_custom_resource(api: RunningApi, spec: Object, cause: str) -> None:
    assert Subject(api, "Box").create(spec=spec).causes == [cause]


def test_true_in_place_of_one_is_a_change(api: RunningApi) -> None:
    box = Subject(api, "Box").create(spec={"free": {"a": 1}})
    box.patch("merge", {"spec": {"free": {"a": True}}}).get()
    assert box.body["spec"]["free"]["a"] is True
    assert (box.body["metadata"]["generation"], box.owned("patcher")) == (2, {".spec.free.a"})


def test_a_scale_patch_must_set_missing_replicas(api: RunningApi) -> None:
    box = Subject(api, "Box").create()
    assert box.patch("merge", {}, "/scale").code == 400
    assert box.patch("strategic", {"spec": {"replicas": 0}}, "/scale").code == 415
    assert box.patch("merge", {"spec": {"replicas": 0}}, "/scale").code == 200


def test_a_new_finalizer_without_a_domain_gets_a_warning(api: RunningApi) -> None:
    box = Subject(api, "Box").create(metadata={"finalizers": ["plain"]})
    assert "prefer a domain-qualified finalizer name" in box.warnings
    assert not box.patch("merge", {"spec": {"note": "a"}}).warnings


def test_an_unrecognized_format_gets_a_warning(api: RunningApi) -> None:
    formats = {"a": INTEGER | {"format": "uint32"}, "b": STRING | {"format": "date-time"}}
    body = json.dumps(box_definition("foxes", **formats)).encode()
    _, headers, _ = api.raw("POST", f"{DEFINITIONS}?dryRun=All", body)
    assert headers["warning"] == '299 - "unrecognized format \\"uint32\\""'


def test_rules_that_never_run_get_a_warning(api: RunningApi) -> None:
    items = INTEGER | {"x-kubernetes-validations": [{"rule": "self > 0"}]}
    body = json.dumps(box_definition("foxes", a={"type": "object", "items": items})).encode()
    assert (
        "under an object's items"
        in api.raw("POST", f"{DEFINITIONS}?dryRun=All", body)[1]["warning"]
    )


def test_a_list_of_custom_resources_has_an_empty_continue_token(api: RunningApi) -> None:
    assert api.json("GET", "/apis/ex.test/v1/boxes")[1]["metadata"]["continue"] == ""


# -- empty lists and nulls -----------------------------------------------------------------------


def test_an_empty_list_in_place_of_an_absent_one_is_no_change(api: RunningApi) -> None:
    endpoints = Subject(api, "EndpointSlice").create(addressType="IPv4", endpoints=[])
    endpoints.patch("merge", {"ports": [], "endpoints": None})
    assert endpoints.body["metadata"]["generation"] == 1
    assert "managedFields" not in Subject(api, "LimitRange").create(spec={}).body["metadata"]


def test_an_empty_list_of_scaling_policies_is_invalid(api: RunningApi) -> None:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"}
    spec = {"maxReplicas": 2, "scaleTargetRef": target, "behavior": {"scaleUp": {"policies": []}}}
    scaler = Subject(api, "HorizontalPodAutoscaler").create(spec=spec)
    assert scaler.causes == ["spec.behavior.scaleUp.policies FieldValueRequired"]


def test_free_form_data_keeps_its_nulls(api: RunningApi) -> None:
    revision = Subject(api, "ControllerRevision").create(data={"a": None}, revision=1)
    assert revision.body["data"] == {"a": None}


def test_a_null_merge_key_is_left_to_validation(api: RunningApi) -> None:
    pod = Subject(api, "Pod").create(spec={"containers": CONTAINERS})
    items = [{"name": None, "image": "a"}, {"name": "a", "$patch": "delete"}]
    causes = pod.patch("strategic", {"spec": {"containers": items}}).causes
    assert "spec.containers[0].name FieldValueRequired" in causes


def test_directives_have_no_effect_in_a_value_that_is_replaced(api: RunningApi) -> None:
    budget = Subject(api, "PodDisruptionBudget").create(spec={"selector": WORKLOAD["selector"]})
    budget.patch("strategic", {"spec": {"selector": {"matchLabels": {"$patch": "replace"}}}})
    assert set(budget.causes) == {"spec.selector.matchLabels FieldValueInvalid"}


def test_an_apply_rejects_duplicates_inside_an_atomic_list(api: RunningApi) -> None:
    endpoints = [{"addresses": ["192.0.2.1", "192.0.2.1"]}]
    subject = Subject(api, "EndpointSlice").apply("one", addressType="IPv4", endpoints=endpoints)
    assert (subject.code, "duplicate entries" in subject.body["message"]) == (500, True)


def test_the_creator_of_a_job_owns_the_labels_of_its_template(api: RunningApi) -> None:
    template = JOB["template"] | {"metadata": {"labels": {"a": "b"}}}
    job = Subject(api, "Job").create(spec={"template": template})
    assert ".metadata.labels.a" in job.owned("creator")
    assert "job-name" in job.body["metadata"]["labels"]


# -- single rules --------------------------------------------------------------------------------


def test_an_external_name_service_has_no_invalid_traffic_policy(api: RunningApi) -> None:
    spec = {"type": "ExternalName", "externalName": "a", "internalTrafficPolicy": "Near"}
    service = Subject(api, "Service").create(spec=spec)
    assert service.causes == ["spec.internalTrafficPolicy FieldValueNotSupported"]


def test_entries_of_a_new_service_with_one_port_number_share_a_node_port(api: RunningApi) -> None:
    ports = [{"name": name, "port": 1} for name in "ab"]
    service = Subject(api, "Service").create(spec={"type": "NodePort", "ports": ports})
    assert "spec.ports[1].nodePort FieldValueDuplicate" in service.causes


def test_a_scale_has_a_sorted_selector_and_valid_metadata(api: RunningApi) -> None:
    term = {"key": "A", "operator": "NotIn", "values": ["c"]}
    spec = WORKLOAD | {"selector": {"matchLabels": {"a": "b"}, "matchExpressions": [term]}}
    deployment = Subject(api, "Deployment").create(spec=spec)
    assert deployment.patch("merge", {}, "/scale").body["status"]["selector"] == "A notin (c),a=b"
    assert deployment.patch("merge", {"metadata": {"labels": {"": ""}}}, "/scale").code == 422


def test_empty_structs_cannot_be_added_to_a_pod(api: RunningApi) -> None:
    spec = {"containers": CONTAINERS, "schedulingGates": [{"name": "a"}]}
    pod = Subject(api, "Pod").create(spec=spec)
    assert pod.patch("merge", {"spec": {"affinity": {}}}).code == 422
    assert pod.patch("merge", {"spec": {"resources": {}}}, "/resize").code == 422


def test_the_overhead_of_a_pod_is_checked_after_its_validation(api: RunningApi) -> None:
    pod, overhead = Subject(api, "Pod"), {"overhead": {"memory": "0.5"}}
    assert pod.create(spec=overhead).code == 422
    assert pod.create(spec=overhead | {"containers": CONTAINERS}).code == 403
    assert "fractional byte value" in pod.warnings


def test_an_access_review_names_a_selector_that_it_ignored(api: RunningApi) -> None:
    review = {"spec": {"resourceAttributes": {"fieldSelector": {"rawSelector": "a"}}}}
    _, body = api.json("POST", "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews", review)
    assert body["status"]["evaluationError"].endswith("fieldSelector ignored due to parse error")


def test_an_embedded_resource_may_have_any_name_prefix(api: RunningApi) -> None:
    embedded = {"apiVersion": "v1", "kind": "Pod", "metadata": {"generateName": "-"}}
    box = Subject(api, "Box").create(spec={"embedded": embedded})
    assert box.code == 201


@pytest.mark.parametrize(
    ("root", "code"),
    [
        ({"x-kubernetes-preserve-unknown-fields": True}, 201),
        (struct(spec=STRING) | {"anyOf": [{"required": ["spec"]}]}, 422),
    ],
)
def test_the_root_of_a_schema_with_a_status(api: RunningApi, root: Object, code: int) -> None:
    definition = box_definition("foxes")
    for version in definition["spec"]["versions"]:
        version["schema"] = {"openAPIV3Schema": root}
    assert api.json("POST", f"{DEFINITIONS}?dryRun=All", definition)[0] == code


def test_a_merge_patch_drops_the_nulls_in_the_items_of_a_list(api: RunningApi) -> None:
    box = Subject(api, "Box").create().patch("merge", {"spec": {"free": [{"a": None}, None]}})
    assert box.body["spec"] == {"free": [{}, None]}


def test_an_applied_null_is_dropped_from_a_field_without_a_type(api: RunningApi) -> None:
    assert Subject(api, "Box").apply("one", spec={"free": None}).body["spec"] == {}


def test_true_in_place_of_one_conflicts_in_free_form_data(api: RunningApi) -> None:
    revision = Subject(api, "ControllerRevision").create(data={"a": 1}, revision=1)
    assert revision.apply("one", data={"a": True}).code == 409


def test_a_negative_number_of_active_pods_is_invalid(api: RunningApi) -> None:
    job = Subject(api, "Job").create(spec=JOB).patch("merge", {"status": {"active": -1}}, "/status")
    assert job.causes == ["status.active FieldValueInvalid"]


def test_a_change_of_type_keeps_all_node_ports_if_one_is_new(api: RunningApi) -> None:
    ports = [{"name": "a", "port": 1}]
    service = Subject(api, "Service").create(spec={"type": "NodePort", "ports": ports})
    ports = [*service.body["spec"]["ports"], {"name": "b", "port": 2, "nodePort": 1}]
    assert len(service.patch("merge", {"spec": {"type": None, "ports": ports}}).causes) == 2


def test_an_item_that_is_repeated_twice_is_reported_once(api: RunningApi) -> None:
    box = Subject(api, "Box").create(spec={"groups": {"a": [1, 1, 1]}})
    assert box.causes == ["spec.groups[a][1] FieldValueDuplicate"]


def test_omitting_a_nested_empty_list_changes_nothing(api: RunningApi) -> None:
    job = Subject(api, "Job").create(spec=JOB | {"podFailurePolicy": {"rules": []}})
    assert job.patch("merge", {"spec": {"podFailurePolicy": {"rules": None}}}).code == 200
    assert job.body["metadata"]["generation"] == 1
    assert not job.owned("patcher")


def test_an_empty_list_has_no_owner_before_the_first_apply(api: RunningApi) -> None:
    limits = Subject(api, "LimitRange").create(spec={"limits": []})
    limits.patch("merge", {"metadata": {"managedFields": [{}]}})
    assert not limits.apply("one", metadata={"labels": {"a": "b"}}).owned("before-first-apply")


def test_an_apply_does_not_add_the_structs_that_go_serializes(api: RunningApi) -> None:
    pod = Subject(api, "Pod").create(spec={"containers": CONTAINERS})
    spec = {"containers": [{"name": "b"}]}
    assert pod.patch("strategic", {"spec": spec}, "/ephemeralcontainers").code == 200
    assert '.spec.containers[name="b"].resources' in pod.owned("patcher")
    conflicts = [cause.split()[0] for cause in pod.apply("one", spec=spec).causes]
    assert conflicts == ['.spec.containers[name="b"]', '.spec.containers[name="b"].name']


def test_a_headless_service_cannot_get_an_address(api: RunningApi) -> None:
    service = Subject(api, "Service").create(spec={"clusterIP": "None", "ports": [{"port": 1}]})
    service.patch("merge", {"spec": {"clusterIP": "192.0.2.2", "ipFamilyPolicy": "SingleStack"}})
    assert service.causes == ["spec.clusterIPs[0] FieldValueInvalid"]


def test_some_kinds_accept_any_unused_name_prefix(api: RunningApi) -> None:
    metadata, spec = {"generateName": "Not_Valid!"}, {"template": TEMPLATE}
    assert Subject(api, "ReplicationController").create(metadata=metadata, spec=spec).code == 201
    assert Subject(api, "ConfigMap").create(metadata=metadata).code == 422


def test_an_apply_checks_the_types_in_the_part_that_it_discards(api: RunningApi) -> None:
    box = Subject(api, "Box").create()
    assert box.apply("one", status="text").code == 500
    assert box.apply("one", "/status", spec={"groups": {"a": ["text"]}}).code == 500
    assert box.apply("one", "/status", spec={"replicas": 1.5, "note": None}).code == 200


def test_selectable_fields_are_checked_against_an_empty_shared_schema(api: RunningApi) -> None:
    definition = box_definition("foxes")
    for version in definition["spec"]["versions"]:
        version |= {"schema": {}, "selectableFields": [{"jsonPath": ".a"}]}
    causes = api.json("POST", DEFINITIONS, definition)[1]["details"]["causes"]
    assert "spec.selectableFields[0].jsonPath" in [cause["field"] for cause in causes]


def test_selectable_fields_are_checked_against_an_empty_schema_of_one_version(
    api: RunningApi,
) -> None:
    definition = box_definition("foxes")
    empty = {"schema": {"openAPIV3Schema": {}}, "selectableFields": [{"jsonPath": ".a"}]}
    definition["spec"]["versions"][0] |= empty
    causes = api.json("POST", DEFINITIONS, definition)[1]["details"]["causes"]
    assert "spec.versions[0].selectableFields[0].jsonPath" in [cause["field"] for cause in causes]


def test_a_list_among_patched_finalizers_is_invalid(api: RunningApi) -> None:
    held = Subject(api, "ConfigMap").create(metadata={"finalizers": ["ex.test/a"]})
    assert held.patch("strategic", {"metadata": {"finalizers": [["a"]]}}).code == 422


def test_a_delete_does_not_reorder_finalizers_that_it_keeps(api: RunningApi) -> None:
    finalizers = ["orphan", "ex.test/a", "orphan"]
    held = Subject(api, "ConfigMap").create(metadata={"finalizers": finalizers})
    held.send("DELETE", f"/{held.name}?propagationPolicy=Orphan")
    assert held.get().body["metadata"]["finalizers"] == finalizers


def test_a_negative_max_unavailable_also_excludes_a_surge(api: RunningApi) -> None:
    strategy = {"rollingUpdate": {"maxUnavailable": -1, "maxSurge": 1}}
    causes = Subject(api, "DaemonSet").create(spec=WORKLOAD | {"updateStrategy": strategy}).causes
    assert "spec.updateStrategy.rollingUpdate.maxSurge FieldValueInvalid" in causes


def test_a_resize_cannot_add_claims_to_the_pod(api: RunningApi) -> None:
    pod = Subject(api, "Pod").create(spec={"containers": CONTAINERS})
    resources = {"claims": [{"name": "a"}], "requests": {"cpu": "1"}}
    causes = pod.patch("merge", {"spec": {"resources": resources}}, "/resize").causes
    assert "spec FieldValueForbidden" in causes


def test_autoscaling_v1_shows_the_cpu_utilization_next_to_its_annotation(api: RunningApi) -> None:
    target = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "a"}
    scaler = Subject(api, "HorizontalPodAutoscaler")
    scaler.create(spec={"scaleTargetRef": target, "maxReplicas": 2})
    cpu = {"name": "cpu", "current": {"averageValue": "1m", "averageUtilization": 7}}
    status = {"currentMetrics": [{"type": "Resource", "resource": cpu}]}
    scaler.patch("merge", {"status": status}, "/status").version = "autoscaling/v1"
    scaler.patch("merge", {"status": {"currentReplicas": 1}}, "/status")
    assert scaler.body["status"]["currentCPUUtilizationPercentage"] == 7
    assert list(scaler.body["metadata"]["annotations"].values()) == [
        '[{"type":"Resource","resource":'
        '{"name":"cpu","currentAverageValue":"1m","currentAverageUtilization":7}}]'
    ]
    scaler.version = "autoscaling/v2"
    assert scaler.get().body["status"]["currentMetrics"] == status["currentMetrics"]


def test_an_update_checks_the_name_prefix_where_upstream_does(api: RunningApi) -> None:
    patch = {"metadata": {"generateName": "Not_Valid!"}}
    job = Subject(api, "Job").create(spec=JOB)
    assert job.patch("merge", patch).causes == ["metadata.generateName FieldValueInvalid"]
    assert job.patch("merge", patch, "/status").code == 200
    assert job.patch("merge", {"metadata": {"labels": {"a": "b"}}}).code == 200
    assert Subject(api, "Lease").create().patch("merge", patch).code == 200


@pytest.mark.parametrize(
    ("metadata", "code"),
    [
        ({"finalizers": ["ex.test/a"], "labels": None}, 200),
        ({"finalizers": ["plain"]}, 422),
        ({"finalizers": ["ex.test/a", "ex.test/a"]}, 500),
        ({"name": "other"}, 400),
        ({"resourceVersion": "1"}, 409),
    ],
)
def test_the_metadata_of_an_applied_scale_is_checked(
    api: RunningApi, metadata: Object, code: int
) -> None:
    scale = {"apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": metadata}
    deployment = Subject(api, "Deployment").create(spec=WORKLOAD)
    assert deployment.patch("apply", scale | {"spec": {"replicas": 1}}, "/scale").code == code


@pytest.mark.parametrize(("spec", "code"), [({"replicas": 1}, 200), ({"replica": 1}, 400)])
def test_an_applied_scale_without_a_kind_is_no_server_error(
    api: RunningApi, spec: Object, code: int
) -> None:
    deployment = Subject(api, "Deployment").create(spec=WORKLOAD)
    assert deployment.patch("apply", {"spec": spec}, "/scale").code == code


def test_the_status_subresource_of_a_definition_has_no_fields(api: RunningApi) -> None:
    definition = box_definition("taxes")
    definition["spec"]["versions"][0]["subresources"] = {"status": {"a": 1}}
    stored = api.json("POST", f"{DEFINITIONS}?dryRun=All", definition)[1]
    assert stored["spec"]["versions"][0]["subresources"] == {"status": {}}


def test_a_blank_label_selector_in_a_review_is_no_parse_error(api: RunningApi) -> None:
    review = {"spec": {"resourceAttributes": {"labelSelector": {"rawSelector": " "}}}}
    path = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews"
    assert "evaluationError" not in api.json("POST", path, review)[1]["status"]


def test_scaling_repeats_the_warnings_of_the_scaled_object(api: RunningApi) -> None:
    stateful = Subject(api, "StatefulSet").create(spec=WORKLOAD | {"revisionHistoryLimit": -1})
    for _ in range(2):  # The second write changes nothing.
        stateful.patch("merge", {"spec": {"replicas": 2}}, "/scale")
        assert "revisionHistoryLimit" in stateful.warnings


def test_the_metadata_of_a_new_budget_is_checked_last(api: RunningApi) -> None:
    budget, metadata = Subject(api, "PodDisruptionBudget"), {"labels": {"a": "!"}}
    assert budget.create(metadata=metadata).causes == ["metadata.labels FieldValueInvalid"]
    budget.create(metadata=metadata, spec={"minAvailable": -1})
    assert budget.causes == ["spec.minAvailable FieldValueInvalid"]


def test_a_null_applied_in_another_version_empties_a_map(api: RunningApi) -> None:
    box = Subject(api, "Box").apply("one", spec={"groups": {"a": [1]}})
    box.version = "ex.test/v2"
    assert box.apply("one", spec={"groups": None}).body["spec"] == {"groups": {}}


def test_a_new_node_port_is_allocated_before_an_update_is_validated(api: RunningApi) -> None:
    service = Subject(api, "Service").create(spec={"type": "NodePort", "ports": [{"port": 1}]})
    service.patch("merge", {"spec": {"ports": [{"port": 70000, "nodePort": 1}]}})
    assert service.causes == ["spec.ports[0].nodePort FieldValueInvalid"]


def test_a_device_is_compared_with_the_last_mount_of_each_volume(api: RunningApi) -> None:
    mounts = [{"name": "b", "mountPath": path} for path in ("/a", "/b")]
    devices = [{"name": "c", "devicePath": "/a"}]
    container = CONTAINERS[0] | {"volumeMounts": mounts, "volumeDevices": devices}
    causes = Subject(api, "Pod").create(spec={"containers": [container]}).causes
    assert "spec.containers[0].volumeMounts[0].mountPath FieldValueInvalid" in causes
    assert "spec.containers[0].volumeDevices[0].devicePath FieldValueInvalid" not in causes


def test_a_second_source_of_an_inline_volume_is_not_validated(api: RunningApi) -> None:
    source = {"inlineVolumeSpec": {"fc": {}, "local": {"path": "/a"}}}
    attachment = {"metadata": {"name": "a"}, "spec": {"source": source}}
    message = api.json("POST", "/apis/storage.k8s.io/v1/volumeattachments", attachment)[1][
        "message"
    ]
    assert "more than 1 volume type" in message
    assert "node affinity" not in message


def test_null_metadata_of_an_embedded_resource_becomes_empty(api: RunningApi) -> None:
    embedded = {"apiVersion": "v1", "kind": "Pod", "metadata": None}
    box = Subject(api, "Box").create(spec={"embedded": embedded})
    assert box.body["spec"]["embedded"]["metadata"] == {}


def test_an_invalid_selector_does_not_hide_a_stateful_sets_restart_policy(api: RunningApi) -> None:
    selector = {"matchExpressions": [{"key": "a", "operator": ""}]}
    causes = Subject(api, "StatefulSet").create(spec=JOB | {"selector": selector}).causes
    assert "spec.template.spec.restartPolicy FieldValueNotSupported" in causes


def test_a_repeated_deletion_keeps_the_propagation_policy(api: RunningApi) -> None:
    pods = "/api/v1/namespaces/default/pods"
    spec = {"nodeName": "n", "containers": [{"name": "c", "image": "i"}]}
    assert api.json("POST", pods, {"metadata": {"name": "twice"}, "spec": spec})[0] == 201
    for policy in ("Foreground", "Orphan"):
        _, pod = api.json("DELETE", f"{pods}/twice?propagationPolicy={policy}")
        assert pod["metadata"]["finalizers"] == ["foregroundDeletion"]


@pytest.mark.parametrize(("admin_access", "code"), [(True, 422), (False, 200)])
def test_allocating_admin_access_needs_the_namespace_label(
    api: RunningApi, admin_access: bool, code: int
) -> None:
    claims = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims"
    spec = {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu"}}]}}
    _, claim = api.json("POST", claims, {"metadata": {"name": f"c{code}"}, "spec": spec})
    result = {"request": "r", "driver": "d.example", "pool": "p", "device": "d"}
    results = [result | {"adminAccess": admin_access}]
    claim["status"] = {"allocation": {"devices": {"results": results}}}
    assert api.json("PUT", f"{claims}/c{code}/status", claim)[0] == code


def test_a_null_time_in_a_map_is_kept(api: RunningApi) -> None:
    kept = {"a": "2020-01-01T00:00:00Z"}
    patch = [{"op": "add", "path": "/status/disruptedPods", "value": kept | {"b": None}}]
    budget = Subject(api, "PodDisruptionBudget").create().patch("json", patch, "/status")
    assert budget.body["status"]["disruptedPods"] == kept | {"b": None}


@pytest.mark.parametrize("cleared", [{"clusterIP": ""}, {"clusterIP": None}, {"clusterIPs": None}])
def test_a_service_becomes_an_external_name_with_either_address_field_cleared(
    api: RunningApi, cleared: dict[str, str | None]
) -> None:
    spec = {"type": "ExternalName", "externalName": "db.invalid"} | cleared
    service = Subject(api, "Service").create(spec={"ports": [{"port": 80}]})
    assert service.patch("merge", {"spec": spec}).code == 200
    assert service.body["spec"].keys().isdisjoint(["clusterIP", "clusterIPs"])


@pytest.mark.parametrize("is_burstable", [False, True])
def test_a_rejected_pod_level_resize_is_classified_without_the_containers(
    api: RunningApi, is_burstable: bool
) -> None:
    containers = [CONTAINERS[0] | {"resources": {"requests": {"memory": "2"}}}]
    pod = Subject(api, "Pod").create(
        spec={"containers": containers if is_burstable else CONTAINERS}
    )
    spec = {"containers": containers, "resources": {"requests": {"ex.test/gpu": "1"}}}
    assert pod.patch("strategic", {"spec": spec}, "/resize").code == 422
    assert ("QOS Class may not change" in pod.body["message"]) == is_burstable


def test_an_external_name_service_rejects_an_empty_family_policy(api: RunningApi) -> None:
    spec = {"type": "ExternalName", "externalName": "db.invalid"}
    service = Subject(api, "Service").create(spec=spec)
    assert service.patch("merge", {"spec": {"ipFamilyPolicy": ""}}).code == 422
    assert "spec.ipFamilyPolicy: Forbidden" in service.body["message"]


def test_a_job_update_needs_the_prefixed_labels_only_if_the_job_had_them(api: RunningApi) -> None:
    job = Subject(api, "Job").create(spec=JOB | {"suspend": True})
    removal = {"template": {"metadata": {"labels": {"batch.kubernetes.io/job-name": None}}}}
    assert "job-name]: Required" in job.patch("merge", {"spec": removal}).body["message"]
    assert job.patch("merge", {"spec": removal | {"manualSelector": True}}).code == 200
    assert job.patch("merge", {"spec": {"manualSelector": None}}).code == 422
    assert [cause["field"] for cause in job.body["details"]["causes"]] == ["spec.selector"]


# -- habits of clients ---------------------------------------------------------------------------


@pytest.mark.parametrize("kind", ["Deployment", "StatefulSet"])
def test_a_strategic_patch_of_the_scale_may_be_the_whole_parent(api: RunningApi, kind: str) -> None:
    parent = Subject(api, kind).create(spec=WORKLOAD)
    parent.patch("strategic", parent.manifest(spec=WORKLOAD | {"replicas": 3}), "/scale")
    assert parent.body["kind"] == "Scale"
    assert parent.get().body["spec"]["replicas"] == 3


@pytest.mark.parametrize("kind", ["Pod", "Job", "Deployment"])
def test_the_zeros_that_a_go_client_writes_back_change_nothing(api: RunningApi, kind: str) -> None:
    reference: Object = {"resource": "limits.cpu"}
    iscsi: Object = {"targetPortal": "a", "iqn": "iqn.2001-04.test.ex:a"}
    container = CONTAINERS[0] | {
        "env": [{"name": "A", "valueFrom": {"resourceFieldRef": reference}}]
    }
    pod = {"containers": [container], "volumes": [{"name": "a", "iscsi": iscsi}]}
    spec = {
        "Pod": pod,
        "Job": {"template": {"spec": pod | {"restartPolicy": "Never"}}},
        "Deployment": WORKLOAD | {"template": TEMPLATE | {"spec": pod}},
    }[kind]
    subject = Subject(api, kind).create(spec=spec)
    reference["divisor"], iscsi["lun"] = "0", 0
    metadata = subject.patch("strategic", {"spec": spec}).body["metadata"]
    assert metadata["generation"] == 1
    assert not subject.owned("patcher")
    assert '"divisor": "0"' in json.dumps(subject.body)  # Otherwise GitOps tools report drift.
    reference["divisor"] = None
    assert subject.patch("strategic", {"spec": spec}).body["metadata"] == metadata
    reference["divisor"] = "1m"
    subject.patch("strategic", {"spec": spec})
    assert subject.code == 422 or subject.body["metadata"]["generation"] == 2


@pytest.mark.parametrize(
    ("kind", "type_", "is_rejected_upstream"),
    [("Deployment", "merge", True), ("Deployment", "strategic", False), ("Box", "merge", False)],
)
def test_a_whole_float_is_stored_as_an_integer(
    api: RunningApi, kind: str, type_: str, is_rejected_upstream: bool
) -> None:
    subject = Subject(api, kind).create(spec=WORKLOAD).patch(type_, {"spec": {"replicas": 2.0}})
    assert ("spec.replicas: Kubernetes rejects" in subject.warnings) == is_rejected_upstream
    assert repr(subject.get().body["spec"]["replicas"]) == "2"


def test_lone_surrogates_byte_lists_and_null_options_are_accepted(api: RunningApi) -> None:
    data = {"a": "\\ud800\ud800\U00010000"}
    subject = Subject(api, "ConfigMap").create(data=data, binaryData={"b": [104, 105]})
    assert subject.body["data"] == {"a": "\\ud800\ufffd\U00010000"}
    assert subject.body["binaryData"] == {"b": "aGk="}
    assert subject.patch("merge", {"binaryData": {"b": [256]}}).code == 422
    path = f"/api/v1/namespaces/default/configmaps/{subject.name}"
    assert api.raw("DELETE", path, b"null", {"Content-Type": "application/json"})[0] == 200


@pytest.mark.parametrize("query", ["timeoutSeconds=1.0", "limit=", "watch=1&timeoutSeconds=0.01"])
def test_a_parameter_that_is_no_integer_gets_a_warning(api: RunningApi, query: str) -> None:
    code, headers, _ = api.raw("GET", f"/api/v1/podtemplates?{query}")
    assert code == 200
    assert "Kubernetes rejects" in headers["warning"]


def test_the_empty_namespace_lists_all_namespaces(api: RunningApi) -> None:
    Subject(api, "ConfigMap").create()
    path = "/api/v1/namespaces//configmaps"
    assert api.json("GET", path)[1]["items"] == api.json("GET", "/api/v1/configmaps")[1]["items"]
    assert api.raw("GET", path, user=api.authority.issue("tenant"))[0] == 403
    assert api.json("DELETE", path)[0] == 404
    assert api.json("GET", "/api/v1/namespaces//nodes")[0] == 404
