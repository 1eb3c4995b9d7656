"""Reads a kube-burner configuration and its templates, and checks them before a run starts."""

from __future__ import annotations

import os
import re
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from cluster.lab.stress import manifests
from cluster.lab.stress.burner import document
from cluster.lab.stress.templates import Template
from cluster.lab.stress.templates.functions import text
from cluster.machinery import config_files, meta, readiness
from cluster.machinery.config_files import FieldError
from cluster.machinery.meta import Object

OBJECTS_MAX = 1_000_000
_PATH = re.compile(r"(\.\w+)+")
_CONDITION = re.compile(r'\(\.conditions\.?\[\]\|select\(\.type=="([^"]+)"\)\)\.(\w+)')


@dataclass(frozen=True)
class Entry:
    """An item in a job's `objects` list.

    `fields` holds its kube-burner settings, with defaults applied.
    """

    fields: Object
    template: Template | None
    variables: Mapping[str, Any]
    allow_missing: bool
    is_ready: readiness.Test | None
    """The test of `customStatusPaths`."""

    def _data(self, iteration: int, replica: int) -> dict[str, Any]:
        iteration //= self.fields["repeatEveryNIterations"]
        return {"Iteration": iteration, "Replica": replica, **self.variables}

    def objects(self, iteration: int, replica: int) -> list[Object]:
        assert self.template
        return manifests.objects(self.template, self._data(iteration, replica), self.allow_missing)

    def patch(self, iteration: int) -> Any:
        assert self.template
        return manifests.documents(self.template, self._data(iteration, 0), self.allow_missing)[0]

    def replicas(self, iteration: int) -> range:
        """Return the numbers of the replicas that this iteration creates."""
        fields = self.fields
        is_skipped = (
            iteration if fields["runOnce"] else iteration % fields["repeatEveryNIterations"]
        )
        return range(1, 1 if is_skipped else fields["replicas"] + 1)


@dataclass(frozen=True)
class Job:
    name: str
    fields: Object
    entries: Sequence[Entry]

    def namespace(self, iteration: int) -> str:
        fields = self.fields
        if not fields["namespace"]:
            raise ValueError(f"job {self.name} creates namespaced objects; set its namespace")
        suffix = f"-{iteration // fields['iterationsPerNamespace']}"
        return str(fields["namespace"] + suffix * fields["namespacedIterations"])

    @property
    def churns(self) -> bool:
        return bool(self.fields["churnConfig"]["cycles"] or self.fields["churnConfig"]["duration"])


@dataclass(frozen=True)
class Config:
    uuid: str
    settings: Object
    """The section `global`."""
    jobs: Sequence[Job]
    warnings: Sequence[str]


def strings(values: Mapping[str, Any]) -> dict[str, str]:
    """Convert label values to strings, because YAML files often leave them unquoted."""
    return {key: "" if value is None else text(value) for key, value in values.items()}


def selector(labels: Mapping[str, Any]) -> str:
    return ",".join(f"{key}={value}" for key, value in strings(labels).items())


def read(path: Path, overrides: Sequence[str] = ()) -> Config:
    """Read and validate a configuration file. Raises ValueError.

    The file is first rendered as a template, with the environment variables as its data.
    """
    run_uuid = str(uuid.uuid4())
    rendered = manifests.read_template(path).render({**os.environ, "UUID": run_uuid})
    found, warnings = document.read(rendered, str(path), overrides)
    jobs: list[Job] = []
    with config_files.locating(rendered.encode(), str(path)):
        files = found["global"]["functionTemplates"]
        libraries = [manifests.read_template(path.parent / file) for file in files]
        for number, fields in enumerate(found["jobs"]):
            variables = {"JobName": fields["name"], "UUID": run_uuid, "RunID": run_uuid}
            entries = []
            for index, entry in enumerate(fields["objects"]):
                field = f"jobs[{number}].objects[{index}]"
                try:
                    entries.append(_entry(fields, entry, variables, path.parent, libraries))
                except ValueError as error:
                    raise FieldError(field, f"{field}: {error}") from None
            job = Job(fields["name"], fields, entries)
            if problem := _problem(job, jobs):
                raise FieldError(f"jobs[{number}]", f"job {job.name}: {problem}")
            jobs.append(job)
    return Config(run_uuid, found["global"], jobs, warnings)


def _problem(job: Job, earlier: Sequence[Job]) -> str:
    fields = job.fields
    if any(job.name == other.name for other in earlier):
        return "an earlier job has the same name"
    if job.churns and fields["jobType"] != "create":
        return "churnConfig is only for create jobs"
    if fields["churnConfig"]["percent"] and not job.churns:
        return "churnConfig needs cycles or a duration"
    if fields["jobIterations"] * sum(e.fields["replicas"] for e in job.entries) > OBJECTS_MAX:
        return f"jobIterations times replicas exceeds {OBJECTS_MAX:,}"
    return ""


def _entry(
    job: Object,
    fields: Object,
    variables: Mapping[str, Any],
    directory: Path,
    libraries: Sequence[Template],
) -> Entry:
    required = {
        "create": ["objectTemplate"],
        "patch": ["objectTemplate", "patchType", "kind", "labelSelector"],
    }.get(job["jobType"], ["kind", "labelSelector"])
    if missing := [name for name in required if not fields.get(name)]:
        raise ValueError(f"a {job['jobType']} job needs {' and '.join(missing)}")
    template, file = None, fields["objectTemplate"]
    if "://" in file:
        raise ValueError(f"remote templates are not supported; download {file}")
    if "objectTemplate" in required:
        template = manifests.read_template(directory / file, libraries)
    tests = [_status_test(**each) for each in fields["waitOptions"]["customStatusPaths"]]
    entry = Entry(
        fields,
        template,
        {**variables, **fields["inputVars"]},
        job["defaultMissingKeysWithZero"],
        (lambda obj: all(test(obj) for test in tests)) if tests else None,
    )
    if job["jobType"] == "create":
        entry.objects(0, 1)
    elif job["jobType"] == "patch":
        entry.patch(0)
    return entry


def _status_test(key: str, value: str) -> readiness.Test:
    """Build a readiness check from a `customStatusPaths` entry.

    Only the two common forms of jq expression are supported.
    """
    if condition := _CONDITION.fullmatch(key.replace(" ", "")):
        return lambda obj: (meta.condition(obj, condition[1]) or {}).get(condition[2]) == value
    if not _PATH.fullmatch(key):
        forms = '.a.b or (.conditions[] | select(.type == "T")).status'
        raise ValueError(f"customStatusPaths: {key!r} is not supported; use {forms}")

    def test(obj: Object) -> bool:
        found = obj.get("status")
        for name in key.split(".")[1:]:
            found = found.get(name) if isinstance(found, dict) else None
        return text(found) == value

    return test
