"""Reads the ConfigMap in which nodes list the objects, such as Services, that they cannot apply."""

from __future__ import annotations

from cluster.client import Informers
from cluster.machinery import meta, rejection_reports
from cluster.machinery.meta import Object
from cluster.machinery.rejection_reports import NAMESPACE, Report


class NodeRejections:
    def __init__(self, informers: Informers, name: str) -> None:
        self._config_maps, self._key = informers.of("configmaps"), f"{NAMESPACE}/{name}"

    def about(self, obj: Object) -> Report | None:
        return rejection_reports.about(self._config_maps.get(self._key), obj)

    def keys(self, config_map: Object, *kinds: str) -> list[str]:
        """Return the keys of the objects of these kinds that nodes have failed to apply.

        The result is empty unless `config_map` is the ConfigMap in which nodes list those failures.
        """
        if meta.key(config_map) != self._key:
            return []
        reports = rejection_reports.read(config_map).values()
        return [each.key for each in reports if each.kind in kinds]
