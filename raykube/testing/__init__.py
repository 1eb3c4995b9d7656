"""Clusters for tests, as context managers and as pytest fixtures (`raykube.testing.fixtures`).

`dev_cluster` is one process with simulated nodes, there within seconds. `full_cluster` is what
`raykube up` starts, with pods that run. Both give a `Cluster`.
"""

# The first import fails with a clear message if a module of the user hides `cluster`.
from raykube import Cluster

# isort: split
from cluster.testing.dev import dev_cluster
from cluster.testing.full import full_cluster

__all__ = ["Cluster", "dev_cluster", "full_cluster"]
