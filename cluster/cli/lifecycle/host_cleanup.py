"""Keeps a name resolvable that an older release's autoscaler calls until `raykube upgrade`."""

from cluster.lifecycle.hosts.host_cleanup import remove_cluster

__all__ = ["remove_cluster"]
