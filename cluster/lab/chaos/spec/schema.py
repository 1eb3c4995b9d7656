"""Builds the schema of Experiments from `definition.yaml` and the definitions of the actions."""

from __future__ import annotations

from collections.abc import Iterator
from importlib import resources

import yaml

from cluster.lab.chaos.spec.action_types import OnActors, OnComponents, OnPods, Untargeted, Variant
from cluster.lab.chaos.spec.actions import ACTIONS
from cluster.machinery.meta import Object

_OF_PODS = "(has(self.target) && has(self.target.pods))"
_OF_COMPONENTS = "(has(self.target) && !has(self.target.pods) && !has(self.target.actors))"
_OF_ACTORS = "(has(self.target) && has(self.target.actors))"
_KINDS = {
    "node": ("nodes", "has(self.target.name)"),
    "api-server": (
        "API servers",
        "has(self.target.name) && self.target.name.startsWith('api-server-')",
    ),
}
"""For each kind of component that an action can require: its plural, and the test of a name."""


def definition() -> Object:
    """Return the CustomResourceDefinition of Experiments."""
    text = resources.files(__package__).joinpath("definition.yaml").read_bytes()
    crd: Object = yaml.load(text, getattr(yaml, "CSafeLoader", yaml.SafeLoader))
    spec = crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["spec"]
    fault = spec["properties"]["faults"]["items"]
    fault["properties"]["action"]["enum"] = [*ACTIONS]
    rules = (*_field_rules(), *_target_rules())
    fault["x-kubernetes-validations"][:0] = [{"rule": r, "message": text} for r, text in rules]
    return crd


def _field_rules() -> Iterator[tuple[str, str]]:
    lasting = [name for name, action in ACTIONS.items() if action.duration == "positive"]
    yield (
        f"self.__for__ > duration('0s') || !(self.action in {lasting})",
        "for must be positive for this action",
    )
    for field in dict.fromkeys(field for action in ACTIONS.values() for field in action.fields):
        accepting = [name for name, action in ACTIONS.items() if field in action.fields]
        requiring = [name for name in accepting if ACTIONS[name].fields[field] == "required"]
        may_omit = f"!(self.action in {requiring})" if requiring else "true"
        noun = "actions" if len(accepting) > 1 else "action"
        yield (
            f"has(self.{field}) ? self.action in {accepting} : {may_omit}",
            f"{field} belongs to the {noun} {' and '.join(accepting)}",
        )


def _target_rules() -> Iterator[tuple[str, str]]:
    untargeted, of_components = _accepting(Untargeted), _accepting(OnComponents)
    of_pods, of_actors = _accepting(OnPods), _accepting(OnActors)
    never = sorted(ACTIONS.keys() - {*of_components, *of_pods, *of_actors})
    optional = sorted({*untargeted} - {*never})
    yield (
        f"has(self.target) ? !(self.action in {never}) : self.action in {untargeted}",
        f"every action needs a target, except {', '.join(never)}, which has none, "
        f"and {', '.join(optional)}",
    )
    only_actors = sorted({*of_actors} - {*of_components, *of_pods})
    yield f"{_OF_ACTORS} || !(self.action in {only_actors})", "this action needs target.actors"
    yield (
        f"!{_OF_COMPONENTS} || self.action in {of_components + only_actors + never}",
        "this action needs target.pods",
    )
    yield (
        f"!{_OF_PODS} || self.action in {of_pods + only_actors + never}",
        f"this action is for components. For pods there are {', '.join(of_pods)}",
    )
    yield (
        f"!{_OF_ACTORS} || self.action in {of_actors + never}",
        f"this action is not for actors, for which there are {', '.join(of_actors)}",
    )
    of_containers = []
    for name, action in ACTIONS.items():
        on_pods, on_components = action.variant(OnPods), action.variant(OnComponents)
        if on_pods and on_pods.scope == "containers":
            of_containers.append(name)
        if on_components and on_components.kind != "any":
            plural, is_named = _KINDS[on_components.kind]
            is_of_kind = f"has(self.target.kind) && self.target.kind == '{on_components.kind}'"
            yield (
                f"self.action != '{name}' || !{_OF_COMPONENTS} || ({is_of_kind}) || ({is_named})",
                f"the action {name} needs {plural}{' or pods' if on_pods else ''} as its target",
            )
    yield (
        f"!{_OF_PODS} || !has(self.target.pods.containers) || self.action in {of_containers}",
        "this action affects the whole pod, so it takes no containers",
    )


def _accepting(kind: type[Variant]) -> list[str]:
    return [name for name, action in ACTIONS.items() if action.variant(kind)]
