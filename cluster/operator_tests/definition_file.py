"""Validates an OperatorTest document against its definition and parses it.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cache
from importlib import resources
from typing import Any

from cluster.machinery import meta
from cluster.machinery.cel import CelError, Environment, Program
from cluster.machinery.cel.types import DYN
from cluster.machinery.customresources.documents import Documents
from cluster.machinery.meta import Object

WAIT = "wait"


@dataclass(frozen=True)
class Step:
    """A scenario step. `verb` is apply, patch, scale, delete or wait; `source` is a manifest or
    file.
    """

    verb: str
    kind: str = ""
    name: str = ""
    namespace: str = ""
    source: str = ""
    merge: Mapping[str, Any] = field(default_factory=dict)
    until: Program | None = None
    gone: bool = False

    @property
    def inline(self) -> bool:
        return "\n" in self.source.strip() or self.source.lstrip().startswith("{")

    @property
    def told(self) -> str:
        if self.verb == "apply":
            return f"apply {'manifests' if self.inline else self.source}"
        what = f"{self.verb} {self.kind}/{self.name}"
        if self.verb != WAIT:
            return what
        return f"{what} {'gone' if self.gone else self.until.source if self.until else ''}"


@dataclass(frozen=True)
class IgnoreRule:
    kind: str
    name: str
    field: str


@dataclass(frozen=True)
class Check:
    name: str
    command: Sequence[str]


@dataclass(frozen=True)
class Deployment:
    name: str
    namespace: str


@dataclass(frozen=True)
class OperatorTest:
    """A parsed test. The operator is a `command` or, if that is empty, a `deployment`."""

    name: str
    command: Sequence[str]
    deployment: Deployment
    environment: Mapping[str, str]
    install: Sequence[str]
    steps: Sequence[Step]
    ignore: Sequence[IgnoreRule]
    checks: Sequence[Check]


def read(given: Object) -> OperatorTest:
    """Parse a test document. Raises ValueError listing all problems."""
    found = _documents().read(given)
    spec, operator = found["spec"], found["spec"]["operator"]
    return OperatorTest(
        name=meta.name(found),
        command=operator.get("command", ()),
        deployment=Deployment(**operator.get("deployment", {"name": "", "namespace": ""})),
        environment=operator["environment"],
        install=spec["install"],
        steps=[_step(number, step) for number, step in enumerate(spec["steps"])],
        ignore=[
            *(IgnoreRule(**each) for each in spec["ignore"]),
            *_own(operator.get("deployment")),
        ],
        checks=[Check(**each) for each in spec["checks"]],
    )


def _own(deployment: Object | None) -> list[IgnoreRule]:
    """Return rules that ignore the operator's own Deployment, ReplicaSets and Pods.

    These objects change whenever the operator is killed.
    """
    if deployment is None:
        return []
    name = deployment["name"]
    own = {"Deployment": name, "ReplicaSet": f"{name}-*", "Pod": f"{name}-*"}
    return [IgnoreRule(kind, pattern, "*") for kind, pattern in own.items()]


@cache
def _documents() -> Documents:
    return Documents(resources.files(__package__).joinpath("definition.yaml").read_bytes())


def _step(number: int, found: Object) -> Step:
    [(verb, what)] = found.items()
    if verb == "apply":
        return Step(verb, source=what)
    if verb == "scale":
        what = {**what, "merge": {"spec": {"replicas": what["replicas"]}}}
        del what["replicas"]
    if verb == WAIT:
        try:
            what = {**what, "until": Environment({"object": DYN}).compile(what["until"])}
        except CelError as error:
            raise ValueError(f"spec.steps[{number}].wait.until: {error}") from None
    return Step(verb, **what)
