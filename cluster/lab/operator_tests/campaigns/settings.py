"""Finds the standard pod settings that an operator accepts but does not pass on.

Most fields may rightly change no object, but these mean nothing unless they reach a pod. This
module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator

from cluster.lab.operator_tests import snapshots
from cluster.lab.operator_tests.campaigns import oracles
from cluster.lab.operator_tests.definition_file import Step
from cluster.lab.operator_tests.results import Symptom
from cluster.lab.operator_tests.snapshots import Snapshot
from cluster.machinery.meta import Object

IGNORED = "ignored setting"
_POD_SETTINGS = frozenset({
    "affinity", "containerSecurityContext", "dnsConfig", "env", "envFrom", "hostAliases",
    "imagePullSecrets", "nodeSelector", "podAnnotations", "podLabels", "podSecurityContext",
    "priorityClassName", "resources", "securityContext", "terminationGracePeriodSeconds",
    "tolerations", "topologySpreadConstraints",
})  # fmt: skip


def ignored(step: Step, found: Snapshot, example: Snapshot, noise: oracles.Noise) -> Symptom | None:
    """Report a setting with which a new cluster gets the same pods as without it."""
    if not oracles.is_workable(found, example) or noise.compare(example, found):
        return None
    pod_values = [
        value
        for fields in example.objects.values()
        if any(".containers." in path for path in fields)
        for value in fields.values()
    ]
    spec = example.example.get("spec")
    if not (pod_values and spec) or found.errors - example.errors:
        return None
    # Where the example has a setting twice, one may override the other.
    used = {
        part.partition("[")[0] for path, _ in snapshots.leaves(spec) for part in path.split(".")
    }
    for path in _new_settings("spec", step.merge.get("spec") or {}, spec, pod_values):
        if path.rpartition(".")[2] not in used:
            details = [f"the objects are the same with and without {path}"]
            symptom = Symptom(IGNORED, f"{path} reaches no pod", details, log=found.log)
            return oracles.with_caveat(symptom, found)
    return None


def _new_settings(
    path: str, patch: Object, parent: Object, pod_values: list[object]
) -> Iterator[str]:
    """Yield the patch's settings for those parts of the spec that evidently have pods."""
    has_pods = path == "spec" or ("image" in parent and parent["image"] in pod_values)
    for name, value in patch.items():
        if name in _POD_SETTINGS:
            is_new = any(leaf and leaf not in pod_values for _, leaf in snapshots.leaves(value))
            if has_pods and is_new and parent.get("enabled", True):
                yield f"{path}.{name}"
        elif isinstance(value, dict) and isinstance(parent.get(name), dict):
            yield from _new_settings(f"{path}.{name}", value, parent[name], pod_values)
