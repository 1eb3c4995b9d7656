"""Keeps the class in an older release's actor specs resolvable until `raykube upgrade`."""

from cluster.lifecycle.standby import Standby

__all__ = ["Standby"]
