"""An older release's kubelet starts this module by name until `raykube upgrade`."""

from cluster.engine.executors.proot_entry import main

__all__ = ["main"]
