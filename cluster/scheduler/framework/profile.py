"""A profile: the plugins that schedule the pods of one scheduler name."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import TypeVar

from cluster.scheduler.framework.effects import (
    BindPlugin,
    PermitPlugin,
    PostBindPlugin,
    PreBindPlugin,
    ReservePlugin,
)
from cluster.scheduler.framework.plugin import (
    FilterPlugin,
    GroupPlugin,
    Plugin,
    PostFilterPlugin,
    PreEnqueuePlugin,
    PreFilterPlugin,
    QueueSortPlugin,
    ScorePlugin,
)

P = TypeVar("P", bound=Plugin)

POINTS: dict[str, type[Plugin]] = {
    "preEnqueue": PreEnqueuePlugin,
    "queueSort": QueueSortPlugin,
    "preFilter": PreFilterPlugin,
    "filter": FilterPlugin,
    "postFilter": PostFilterPlugin,
    "score": ScorePlugin,
    "reserve": ReservePlugin,
    "permit": PermitPlugin,
    "preBind": PreBindPlugin,
    "bind": BindPlugin,
    "postBind": PostBindPlugin,
    "group": GroupPlugin,
}
"""The extension points by their KubeSchedulerConfiguration names. preScore is part of score, and
"group" is specific to raykube.
"""


@dataclass(frozen=True)
class Profile:
    """A scheduling profile.

    `points` holds the ordered plugins of each extension point, and `weights` holds the score
    weights by plugin name.
    """

    name: str
    points: dict[str, tuple[Plugin, ...]]
    weights: dict[str, int]

    @classmethod
    def of(cls, name: str, plugins: Iterable[tuple[Plugin, int]]) -> Profile:
        """Build a profile that enables each plugin at all its extension points."""
        given = [*plugins]
        points = {
            point: tuple(plugin for plugin, _ in given if isinstance(plugin, kind))
            for point, kind in POINTS.items()
        }
        return cls(name, points, {plugin.name: weight for plugin, weight in given})

    def at(self, point: str, kind: type[P]) -> Sequence[P]:
        return [plugin for plugin in self.points.get(point, ()) if isinstance(plugin, kind)]

    @cached_property
    def pre_enqueue(self) -> Sequence[PreEnqueuePlugin]:
        return self.at("preEnqueue", PreEnqueuePlugin)  # type: ignore[type-abstract]

    @cached_property
    def queue_sort(self) -> QueueSortPlugin:
        return self.at("queueSort", QueueSortPlugin)[0]  # type: ignore[type-abstract]

    @cached_property
    def pre_filters(self) -> Sequence[PreFilterPlugin]:
        return self.at("preFilter", PreFilterPlugin)  # type: ignore[type-abstract]

    @cached_property
    def filters(self) -> Sequence[FilterPlugin]:
        return self.at("filter", FilterPlugin)  # type: ignore[type-abstract]

    @cached_property
    def post_filters(self) -> Sequence[PostFilterPlugin]:
        return self.at("postFilter", PostFilterPlugin)  # type: ignore[type-abstract]

    @cached_property
    def scores(self) -> Sequence[tuple[ScorePlugin, int]]:
        """The score plugins with their weights."""
        found = self.at("score", ScorePlugin)  # type: ignore[type-abstract]
        return [(plugin, self.weights.get(plugin.name) or 1) for plugin in found]

    @cached_property
    def reserves(self) -> Sequence[ReservePlugin]:
        return self.at("reserve", ReservePlugin)  # type: ignore[type-abstract]

    @cached_property
    def permits(self) -> Sequence[PermitPlugin]:
        return self.at("permit", PermitPlugin)  # type: ignore[type-abstract]

    @cached_property
    def pre_binds(self) -> Sequence[PreBindPlugin]:
        return self.at("preBind", PreBindPlugin)  # type: ignore[type-abstract]

    @cached_property
    def binds(self) -> Sequence[BindPlugin]:
        return self.at("bind", BindPlugin)  # type: ignore[type-abstract]

    @cached_property
    def post_binds(self) -> Sequence[PostBindPlugin]:
        return self.at("postBind", PostBindPlugin)  # type: ignore[type-abstract]

    @cached_property
    def groups(self) -> Sequence[GroupPlugin]:
        return self.at("group", GroupPlugin)  # type: ignore[type-abstract]

    @cached_property
    def plugins(self) -> dict[str, Plugin]:
        """All plugins by name."""
        return {plugin.name: plugin for found in self.points.values() for plugin in found}
