"""Finds the standard Kubernetes settings that an operator accepts but does not pass on.

Most fields may rightly change no object, but these mean nothing unless they reach a child. This
module does no I/O.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass
from typing import Any

from cluster.lab.operator_tests import children, snapshots
from cluster.lab.operator_tests.campaigns import oracles
from cluster.lab.operator_tests.campaigns.setting_names import KINDS, Setting, requested
from cluster.lab.operator_tests.definition_file import TAGS, Step
from cluster.lab.operator_tests.results import Symptom
from cluster.lab.operator_tests.snapshots import Snapshot
from cluster.lab.results.effects import listed
from cluster.machinery import meta, quantity
from cluster.machinery.meta import Object

IGNORED = "ignored setting"
_INDEX = re.compile(r"\[\d+]")
_FOR_EVERY_POD = ("imagePullSecrets", "nodeSelector", "tolerations")
"""A pod that lacks one of these cannot run on the clusters for which users set them."""
_ADDITIONS = {
    "env": r"\.env\.name", "volumes": r"\.volumes\.name", "volumeMounts": r"\.mountPath",
    "initContainers": r"\.initContainers\.name",
}  # fmt: skip
"""The lists to which users add entries, each with the field that identifies an entry."""
_STOP = re.compile(r"spec\.(pause|suspend|hibernat|stop|shutdown)[a-z]*(\.enabled)?")
_HANDLERS = re.compile(r"(^|\.)(exec|httpGet|tcpSocket|grpc)\.")

Leaf = tuple[str, Any]


@dataclass(frozen=True)
class _Outcome:
    """The children of a changed spec and of the unchanged example."""

    found: Snapshot
    example: Snapshot
    has_effect: bool
    unique_names: Collection[str]


def ignored(
    step: Step, found: Snapshot, example: Snapshot, noise: oracles.Noise, unique: Collection[str]
) -> Iterator[Symptom]:
    """Report the settings of a new object that its children lack.

    `unique` has the names that occur only once among the CRD's fields.
    """
    if not (found.example and example.example and oracles.is_workable(found, example)):
        return
    if found.errors - example.errors:
        return
    outcome = _Outcome(found, example, bool(noise.compare(example, found)), unique)
    settings = [*requested(step.merge.get("spec") or {}, found, example)]
    for setting in settings:
        problem = _missing(setting, outcome)
        if not problem and len(settings) == 1:
            problem = _displaced(setting, outcome)
        if problem:
            title, details = problem
            symptom = Symptom(IGNORED, f"{setting.path} {title}", details, log=found.log)
            yield oracles.with_caveat(symptom, found)
    switch = (
        _partial_stop(step, found, example) if outcome.has_effect else _idle_switch(step, found)
    )
    if switch:
        yield oracles.with_caveat(switch, found)


def _leaves(objects: Sequence[Object]) -> list[Leaf]:
    return [
        (f".{_INDEX.sub('', path)}", value)
        for obj in objects
        for path, value in children.fields(obj)
    ]


def _is_equal(path: str, one: Any, other: Any) -> bool:
    if re.search(r"\.(limits|requests)\.", path):
        try:
            return quantity.parse(one) == quantity.parse(other)
        except quantity.QuantityError:
            return False
    return str(one) == str(other)


def _has(leaves: Sequence[Leaf], suffix: str, value: Any) -> bool:
    return any(path.endswith(suffix) and _is_equal(path, each, value) for path, each in leaves)


def _requested_leaves(setting: Setting) -> list[Leaf]:
    """Return the values that a child should have, each with the end of its path."""
    old = [*snapshots.leaves(setting.old_value, setting.suffix)]
    return [
        (_INDEX.sub("", path), value)
        for path, value in snapshots.leaves(setting.value, setting.suffix)
        if (path, value) not in old and value not in (None, "", {}, [])
    ]


def _missing(setting: Setting, outcome: _Outcome) -> tuple[str, list[str]] | None:
    leaves, expected = _leaves(setting.targets), _requested_leaves(setting)
    lacking = [leaf for leaf in expected if not _has(leaves, *leaf)]
    if not lacking:
        return _incomplete_spread(setting, expected, outcome) if expected else None
    places = {*map(snapshots.place, setting.targets)}
    usual = _leaves([obj for obj in outcome.example.manifests if snapshots.place(obj) in places])
    if setting.name in TAGS:  # An operator must keep the labels that its selectors use.
        own = {path for path, value in usual if value not in (setting.old_value or {}).values()}
        lacking = [leaf for leaf in lacking if not any(path.endswith(leaf[0]) for path in own)]
    if any(_has(leaves, *leaf) and not _has(usual, *leaf) for leaf in expected):
        # An operator may keep its own probe handlers and enforce its own security settings.
        is_secured = setting.name == "securityContext"
        lacking = [
            (suffix, value)
            for suffix, value in lacking
            if not _HANDLERS.search(suffix)
            and not (is_secured and any(path.endswith(suffix) for path, _ in usual))
        ]
        title = "is passed on only in part"
    elif _is_translated(setting, lacking, leaves, usual, outcome):
        return None
    else:
        title = "reaches no pod" if setting.kinds == children.WORKLOADS else "reaches no object"
    details = [
        f"{suffix.lstrip('.')}: {value} is not in {listed(sorted(places), 3)}"
        for suffix, value in lacking
    ]
    return (title, details) if details else None


def _is_translated(
    setting: Setting,
    lacking: Sequence[Leaf],
    leaves: Sequence[Leaf],
    usual: Sequence[Leaf],
    outcome: _Outcome,
) -> bool:
    """Return whether the setting may have reached the children in another form."""
    if setting.name == "replicas":
        is_scaled = any(oracles.autoscaled(outcome.found))
        return is_scaled or (outcome.has_effect and setting.value != 0)
    if setting.value is False:  # The API omits most fields that are false.
        return not _has(leaves, setting.suffix, True)
    if setting.is_placed:
        return False
    old, new = (
        {str(value) for path, value in each if setting.suffix in path} for each in (usual, leaves)
    )
    if usual and old != new and setting.value != 0:
        return True
    # An operator may pass a value on under another name, for example in a container's arguments.
    before = _count_elsewhere(lacking, setting, outcome.example.manifests)
    after = _count_elsewhere(lacking, setting, outcome.found.manifests)
    return any(after[word] > before[word] for word in after)


def _count_elsewhere(
    lacking: Sequence[Leaf], setting: Setting, manifests: Sequence[Object]
) -> dict[str, int]:
    """Count each lacking string in the names and values of all fields except the setting's own."""
    # Shorter strings occur by chance.
    words = [value for _, value in lacking if isinstance(value, str) and len(value) > 2]
    others = [(path, value) for path, value in _leaves(manifests) if setting.suffix not in path]
    return {
        word: sum(path.count(word) + str(value).count(word) for path, value in others)
        for word in words
    }


def _incomplete_spread(
    setting: Setting, expected: Sequence[Leaf], outcome: _Outcome
) -> tuple[str, list[str]] | None:
    """Report pods and containers that lack a setting, if the CRD has no other way to set it."""
    if setting.path.count(".") > 1 or setting.path.rpartition(".")[2] not in outcome.unique_names:
        return None
    if setting.name in _FOR_EVERY_POD:
        workloads = [obj for obj in setting.targets if not _has(_leaves([obj]), *expected[0])]
        details = [f"{snapshots.place(obj)} lacks it" for obj in workloads]
        return ("reaches only some of the pods", details) if details else None
    if setting.name not in ("imagePullPolicy", "securityContext"):
        return None
    details = []
    for workload in setting.targets:
        containers = children.containers(workload)
        reached = [
            each
            for each in containers
            if _has([*snapshots.leaves(each.get(setting.name), setting.suffix)], *expected[0])
        ]
        images = {each.get("image") for each in reached}
        for container in containers if reached else ():
            is_own_choice = (
                container.get("securityContext")
                if setting.name == "securityContext"
                else container.get("image") not in images
            )
            if container not in reached and not is_own_choice:
                details.append(
                    f"container {container['name']} of {snapshots.place(workload)} lacks it"
                )
    return ("reaches only some of the containers", details) if details else None


def _displaced(setting: Setting, outcome: _Outcome) -> tuple[str, list[str]] | None:
    """Report the operator's own entries that disappear when a user adds entries."""
    is_for_pods = setting.kinds == children.WORKLOADS and setting.name in TAGS
    pattern = rf"\.template\.metadata\.{setting.name}\..*" if is_for_pods else ""
    if not (pattern := _ADDITIONS.get(setting.name, pattern)) or setting.old_value:
        return None

    def entries(obj: Object) -> set[str]:
        leaves = [(path, value) for path, value in _leaves([obj]) if re.search(f"{pattern}$", path)]
        return {path.rpartition(f".{setting.name}.")[2] if is_for_pods else v for path, v in leaves}

    usual = {snapshots.place(obj): entries(obj) for obj in outcome.example.manifests}
    chosen = str(
        outcome.example.example.get("spec")
    )  # A specific setting may replace a general one.
    details = [
        f"{snapshots.place(obj)} no longer has {entry}"
        for obj in setting.targets
        for entry in sorted(usual.get(snapshots.place(obj), set()) - entries(obj))
        if repr(entry) not in chosen and obj["kind"] != "Pod"
    ]
    return ("replaces the operator's own entries", details) if details else None


def _partial_stop(step: Step, found: Snapshot, example: Snapshot) -> Symptom | None:
    """Report a switch such as `spec.suspend` that scales only some workloads to zero."""
    match [*snapshots.leaves(step.merge)]:
        case [(path, True)] if _STOP.fullmatch(path):
            pass
        case _:
            return None
    before, after = (
        {name for name, fields in each.objects.items() if fields.get("spec.replicas")}
        for each in (example, found)
    )
    stopped = (before - after) & found.objects.keys()
    if not (stopped and (running := sorted(before & after))):
        return None
    details = [f"{name} still has replicas, unlike {min(stopped)}" for name in running]
    return Symptom(IGNORED, f"{path} stops only some of the workloads", details, log=found.log)


def _idle_switch(step: Step, found: Snapshot) -> Symptom | None:
    """Report a switch that names a kind, such as `ingress.enabled`, and changes no object."""
    switches = [(p, v) for p, v in snapshots.leaves(step.merge) if isinstance(v, bool)]
    if len(switches) != 1 or not found.manifests:
        return None
    [(path, value)] = switches
    match = re.fullmatch(
        r"spec\.(?P<verb>enable|disable|create)?(?P<kind>\w+?)\.?(?P<state>enabled?|disabled|create)?",
        path,
        re.IGNORECASE,
    )
    if not match or not (kinds := KINDS.get(match["kind"].lower())):
        return None
    is_on = value != ("disable" in path.lower())
    objects = children.of_kind(found.manifests, *kinds)
    if is_on == bool(objects) or kinds == children.WORKLOADS:
        return None
    if is_on:
        # Creating the object may take further settings, such as a host name or a second replica.
        has_one_pod = len(found.pods) <= 2  # The operator has a pod too.
        if not (kinds == ("Service",) or (kinds == (children.BUDGET,) and not has_one_pod)):
            return None
        details = [f"there is no {kinds[0].partition('.')[0]}"]
    elif len(objects) > 1 or any(
        obj["spec"].get("clusterIP") == "None" for obj in objects if "spec" in obj
    ):
        return None  # The switch may be for another object of this kind.
    else:
        details = [f"{snapshots.place(obj)} exists" for obj in objects]
    name = meta.name(found.example)
    details.append(f"the objects of {name} are the same with {path}: {str(value).lower()}")
    return Symptom(IGNORED, f"{path} has no effect", details, log=found.log)
