"""An older release's kubelet starts this module by name until `raykube upgrade`."""

from cluster.engine.shim.session import main

__all__ = ["main"]
