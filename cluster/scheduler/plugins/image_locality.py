"""ImageLocality: prefers nodes that already have the pod's images."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np

from cluster.machinery.meta import Object
from cluster.scheduler.columns import Columns, Mask, View
from cluster.scheduler.framework import MAX_SCORE, ScorePlugin, Scores
from cluster.scheduler.model.pod_info import PodInfo

MIN_BYTES = 23 * 1024 * 1024
MAX_BYTES_PER_CONTAINER = 1000 * 1024 * 1024


class ImageLocality(ScorePlugin):
    name = "ImageLocality"

    def scores(self, pod: PodInfo, columns: Columns) -> bool:
        return any(image in columns.images for image in _images(pod))

    def score(self, view: View, pod: PodInfo, feasible: Mask) -> Scores:
        """Score nodes by the total size of the pod's images that they already have.

        An image that few nodes have counts less, so that pods do not concentrate on those nodes.
        """
        total = np.zeros(len(view.columns), np.int64)
        for image in _images(pod):
            if nodes := view.columns.images.get(image):
                share = len(nodes) / len(view.columns)
                for name, size in nodes.items():
                    total[view.columns.rows[name]] += int(size * share)
        most = MAX_BYTES_PER_CONTAINER * len(_containers(pod))
        if most <= MIN_BYTES:
            return np.zeros(len(view), np.int64)
        scaled: Scores = MAX_SCORE * (np.clip(total, MIN_BYTES, most) - MIN_BYTES)
        return view.take(scaled // (most - MIN_BYTES))


def _containers(pod: PodInfo) -> tuple[Object, ...]:
    return *(pod.spec.get("initContainers") or ()), *(pod.spec.get("containers") or ())


def _images(pod: PodInfo) -> Iterable[str]:
    """Yield the images of the pod's containers and volumes, with `latest` as the default tag."""
    names = [container.get("image") or "" for container in _containers(pod)]
    for volume in pod.spec.get("volumes") or ():
        if volume.get("image"):
            names.append(volume["image"].get("reference") or "")
    for name in names:
        bare = name.rfind(":") <= name.rfind("/")
        yield f"{name}:latest" if bare else name
