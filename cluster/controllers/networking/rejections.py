"""Reads the nodes' reports about objects that they failed to program, for use by controllers."""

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
        """Return the keys of the objects that are listed in a changed rejection report
        ConfigMap.
        """
        if meta.key(config_map) != self._key:
            return []
        reports = rejection_reports.read(config_map).values()
        return [each.key for each in reports if each.kind in kinds]
