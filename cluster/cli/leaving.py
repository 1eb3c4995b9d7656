"""Keeps the name `cluster.cli.leaving:elsewhere` resolvable during an upgrade.

The node autoscaler of release 0.1 calls this function by name in a new process. That autoscaler
keeps running after the new code is installed, until `raykube upgrade` restarts it.
"""

from cluster.lifecycle.hosts.host_cleanup import remove_cluster as elsewhere

__all__ = ["elsewhere"]
