"""Parses and validates a kube-burner configuration, and applies its defaults. Does no I/O."""

from __future__ import annotations

import json
from collections.abc import Iterator, Sequence
from importlib import resources
from typing import Any

from cluster.machinery import config_files, durations
from cluster.machinery.config_files import FieldError
from cluster.machinery.customresources.documents import Documents
from cluster.machinery.meta import Object

POD_LATENCY = "podLatency"
_HEAD = {"apiVersion": "chaos.raykube.dev/v1alpha1", "kind": "BurnerConfig"}
_UNSUPPORTED = (
    "hooks",
    "beforeCleanup",
    "incrementalLoad",
    "metricsAggregate",
    "group",
    "kubeVirtOp",
)
_DURATIONS = (
    "threshold", "requestTimeout", "timeout", "jobIterationDelay", "jobPause", "maxWaitTimeout",
    "objectDelay", "duration", "delay", "deleteDelay",
)  # fmt: skip
_SECTIONS = ("global", "jobs", "objects", "churnConfig", "measurements", "thresholds")


def read(text: str, path: str, overrides: Sequence[str]) -> tuple[Object, list[str]]:
    """Parse a configuration, and return the document and any warnings.

    Durations are converted to seconds. Raises ValueError if the configuration is invalid.
    """
    data = text.encode()
    # kube-burner reads `n` and `y` as strings, unlike Kubernetes.
    loaded = config_files.load(data, path, yaml_1_1=True)
    if not isinstance(loaded, dict) or "kind" in loaded:
        raise ValueError(f"{path}: expected a kube-burner configuration, with a list of jobs")
    document = json.loads(json.dumps(loaded, default=str))
    for override in overrides:
        _override(document, override)
    with config_files.locating(data, path):
        _reject_unsupported(document)
        warnings = [*_drop_exports(document)]
        definition = resources.files(__package__).joinpath("definition.yaml").read_bytes()
        document = Documents(definition).read(document | _HEAD)
        for field, section in _sections(document):
            for key in section.keys() & _DURATIONS:
                section[key] = _seconds(section[key], field + key)
    return document, warnings


def _override(document: Object, override: str) -> None:
    """Apply one `--set` override, such as `jobs.0.qps=5`, to the document."""
    field, equals, text = override.partition("=")
    *parents, last = field.split(".")
    parent: Any = document
    try:
        if not equals:
            raise ValueError("expected FIELD=VALUE")
        for key in parents:
            parent = parent[int(key)] if isinstance(parent, list) else parent.setdefault(key, {})
        value = config_files.parse(f"value: {text}".encode(), "the value")["value"]
        parent[int(last) if isinstance(parent, list) else last] = value
    except (ValueError, IndexError, TypeError, AttributeError) as error:
        raise ValueError(f"cannot apply --set {override}: {error}") from None


def _sections(section: Any, field: str = "") -> Iterator[tuple[str, Object]]:
    """Recursively yield each section of the configuration, together with its field path."""
    if not isinstance(section, dict):
        return
    yield field, section
    for key in _SECTIONS:
        if isinstance(inner := section.get(key), list):
            for number, each in enumerate(inner):
                yield from _sections(each, f"{field}{key}[{number}].")
        else:
            yield from _sections(inner, f"{field}{key}.")


def _reject_unsupported(document: Object) -> None:
    for field, section in _sections(document):
        if section.get("jobType") == "kubevirt":
            raise FieldError(f"{field}jobType", f"{field}jobType: kubevirt is not supported")
        for key in _UNSUPPORTED:
            if section.pop(key, None):
                raise FieldError(field + key, f"{field}{key} is not supported; remove it")


def _drop_exports(document: Object) -> Iterator[str]:
    """Remove the fields that only export metrics, and yield a warning for each."""
    for field, section in _sections(document):
        for key in ("metricsEndpoints", "indexerConfig"):
            if section.pop(key, None):
                yield f"{field}{key} is skipped: no metrics are scraped, alerted on or indexed"
        measurements = section.get("measurements")
        for number, each in enumerate(measurements if isinstance(measurements, list) else ()):
            if isinstance(each, dict) and (name := each.get("name")) not in (POD_LATENCY, None):
                place = f"{field}measurements[{number}]"
                if each.get("thresholds"):
                    problem = f"thresholds of {name} are not supported, only those of {POD_LATENCY}"
                    raise FieldError(place, f"{place}: {problem}")
                measurements[number] = {"name": name}  # type: ignore[index]
                yield f"the measurement {name} is skipped: only {POD_LATENCY} is supported"


def _seconds(value: Any, field: str) -> float:
    try:
        if (seconds := durations.seconds(str(value))) >= 0:
            return seconds
    except ValueError:
        pass
    raise FieldError(field, f"{field}: expected a duration such as 30s or 2m, found {value!r}")
