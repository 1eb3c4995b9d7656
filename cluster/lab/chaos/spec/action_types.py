"""The properties that define a fault action. None has a default, so none can be forgotten."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Literal, TypeVar

from cluster.machinery.meta import Object


@dataclass(frozen=True)
class InProcess:
    """An injector in the component's own process: see `actors.injection`."""

    fault: str


@dataclass(frozen=True)
class OnHost:
    """An injector that a component applies to its whole host."""

    fault: str
    spares_own_host: bool


@dataclass(frozen=True)
class InKubelet:
    """An injector for a pod's containers: see `cluster.kubelet.faults.catalogue`."""

    fault: str


@dataclass(frozen=True, kw_only=True)
class OnComponents:
    effect: str
    """A phrase for the manual."""
    injector: InProcess | OnHost | Literal["kill", "restart", "drain", "links"]
    kind: Literal["any", "node", "api-server"]
    process: Literal["runs", "may exit", "hangs", "exits", "exits with its pods"]
    """What happens to the component. A restart that this does not explain is a failure."""
    is_simulated: bool


@dataclass(frozen=True, kw_only=True)
class OnPods:
    effect: str
    injector: (
        InKubelet | Literal["delete", "evict", "links", "dns", "http", "power", "files", "python"]
    )
    scope: Literal["pod", "containers", "traffic", "relayed traffic"]
    """Relayed traffic passes through the kubelet for as long as the fault lasts."""
    may_stop_containers: bool
    persistence: Literal["once", "until replaced", "follows replacements"]
    """Unless it is injected only once, the fault is restored after a restart of the kubelet."""
    is_simulated: bool
    explored: Sequence[Object] | str
    """The fields of each variant that `chaos explore` tries, or why it tries none."""


@dataclass(frozen=True, kw_only=True)
class OnActors:
    """The behaviour for the actors of the user's Ray application."""

    effect: str
    injector: Literal["kill actor", "pause actor", "preempt"]


@dataclass(frozen=True, kw_only=True)
class Untargeted:
    effect: str
    injector: Literal["ray head", "python"]


Variant = OnComponents | OnPods | OnActors | Untargeted
V = TypeVar("V", bound=Variant)


@dataclass(frozen=True, kw_only=True)
class Action:
    name: str
    duration: Literal["ignored", "may be zero", "positive"]
    """The meaning of the field `for`."""
    fields: Mapping[str, Literal["required", "optional"]]
    """The fields of a fault that this action accepts, apart from the common ones."""
    settings: Callable[[Object], Object]
    """Converts a validated fault to the injector's settings. Raises ValueError."""
    evidence_from: Literal["each target", "any target"]
    """An idle target shows no effect of a fault in its traffic or I/O, so there one is enough."""
    on: tuple[Variant, *tuple[Variant, ...]]
    """The behaviour for each kind of target that the action accepts."""

    def variant(self, kind: type[V]) -> V | None:
        return next((each for each in self.on if isinstance(each, kind)), None)
