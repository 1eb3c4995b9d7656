from __future__ import annotations

from cluster.controllers.workloads import deployment_facts as facts


def test_the_name_and_the_revision_history_of_a_replica_set_stay_within_their_limits():
    metadata = {"name": "d" * 253, "namespace": "n", "uid": "1"}
    deployment = {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": {}}
    assert len(facts.new_replica_set(deployment, 1, 1)["metadata"]["name"]) == 253
    annotations = {}
    for number in range(1000, 1501):
        annotations = facts.with_revision(annotations, number)
    assert annotations[facts.REVISION_HISTORY] == ",".join(map(str, range(1100, 1500)))


def test_unset_fields_of_a_stored_template_are_no_change():
    container = {"name": "c", "image": "i"}
    verbose = {
        "metadata": {"creationTimestamp": None, "annotations": {}},
        "spec": {
            "containers": [container | {"env": [], "resources": {"limits": {}}}],
            "securityContext": {},
            "affinity": None,
        },
    }
    terse = {"spec": {"containers": [container]}}
    assert facts.comparable_template(verbose) == facts.comparable_template(terse)
