"""Reads a StressProfile: the objectives of a stress test, and the user's objects."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from importlib import resources
from pathlib import Path

from cluster.machinery import config_files, durations, meta
from cluster.machinery.config_files import FieldError
from cluster.machinery.customresources.documents import Documents
from cluster.machinery.meta import Object
from cluster.stress import manifests
from cluster.stress.templates import Template

KUBERNETES, FAULTS = "kubernetes", "faults"
POD_START = "podStart"
PODS = "pods"
"""The name of the built-in set of pods."""


@dataclass(frozen=True)
class ObjectSet:
    name: str
    count: int
    churn_per_s: float
    p99_s: Mapping[str, float]
    """The set's objectives, by verb and for POD_START."""
    build: Callable[[int], Object]
    """Returns the object with this number, counted from 1. Raises ValueError."""


@dataclass(frozen=True)
class Profile:
    p99_s: Mapping[str, float]
    """p99 latency objectives, by verb and for POD_START."""
    failed_percent: float
    objects: Sequence[ObjectSet] = ()

    def pods(self, count: int, churn_per_s: float) -> ObjectSet:
        """Return the default workload: `count` pods, of which `churn_per_s` are replaced each
        second.
        """
        p99_s = _applicable(self.p99_s, churn_per_s, has_pods=True)
        return ObjectSet(PODS, count, churn_per_s, p99_s, _pod)


def _applicable(
    limits_s: Mapping[str, float], churn_per_s: float, *, has_pods: bool
) -> dict[str, float]:
    """Return the latency limits that apply to a set of objects.

    Without churn there are no writes or pod starts in the steady state, so their limits are
    omitted.
    """
    measured = ["create", "delete"] * bool(churn_per_s) + ["get", "list"]
    measured += [POD_START] * bool(churn_per_s and has_pods)
    return {what: limits_s[what] for what in measured}


def _pod(number: int) -> Object:
    container = {"name": "main", "image": "none", "resources": {"requests": {"cpu": "10m"}}}
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": f"pod-{number:06d}", "labels": {"app": "stress"}},
        "spec": {"terminationGracePeriodSeconds": 0, "containers": [container]},
    }


def read(name: str) -> Profile:
    """Read a profile by name or path. Raises OSError, or ValueError listing all problems."""
    own = resources.files(__package__)
    file = own.joinpath("profiles", f"{name}.yaml") if name in (KUBERNETES, FAULTS) else Path(name)
    return config_files.read(file.read_bytes(), name, lambda found: parse(found, Path(name).parent))


def parse(document: Object, directory: Path = Path()) -> Profile:
    """Validate a StressProfile document and build the profile. Raises ValueError.

    Template paths are relative to `directory`.
    """
    definition = resources.files(__package__).joinpath("definition.yaml").read_bytes()
    spec = Documents(definition).read(document)["spec"]
    p99_s = _seconds(spec["p99"])
    sets: list[ObjectSet] = []
    for number, entry in enumerate(spec["objects"]):
        field = f"spec.objects[{number}]"
        try:
            if entry["name"] in (PODS, *(each.name for each in sets)):
                raise ValueError(f"the name {entry['name']} is in use; choose another one")
            sets.append(_object_set(entry, p99_s, directory))
        except ValueError as error:
            raise FieldError(field, f"{field}: {error}") from None
    return Profile(p99_s, spec["failedRequestsPercent"], sets)


def _seconds(limits: Mapping[str, str]) -> dict[str, float]:
    try:
        return {what: durations.seconds(text) for what, text in limits.items()}
    except ValueError as error:
        raise ValueError(f"p99: expected a duration such as 500ms or 2s: {error}") from None


def _object_set(entry: Object, defaults_s: Mapping[str, float], directory: Path) -> ObjectSet:
    name, source, churn_per_s = entry["name"], entry["template"], entry["churnPerSecond"]
    is_inline = "\n" in source or source.startswith("{")
    template = (
        Template(source, "template") if is_inline else manifests.read_template(directory / source)
    )

    def build(number: int) -> Object:
        obj, *more = manifests.objects(template, {"Replica": number, **entry["inputVars"]})
        if more:
            raise ValueError(f"{template.path} has several objects; give each one its own entry")
        if meta.namespace(obj):
            raise ValueError(f"{template.path}: remove metadata.namespace; the run chooses it")
        if not obj["metadata"].get("generateName"):
            obj["metadata"]["name"] = meta.name(obj) or f"{name}-{number:06d}"
        return obj

    first = build(1)
    if meta.name(first) == meta.name(build(2)) != "" and (entry["count"] > 1 or churn_per_s):
        raise ValueError(
            f"every object would be named {meta.name(first)}; use {{{{.Replica}}}} in the name, "
            "or set count: 1 and churnPerSecond: 0"
        )
    has_pods = any(manifests.pod_templates(first))
    p99_s = _applicable(defaults_s, churn_per_s, has_pods=has_pods) | _seconds(entry["p99"])
    return ObjectSet(name, entry["count"], churn_per_s, p99_s, build)
