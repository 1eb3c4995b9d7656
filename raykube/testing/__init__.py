"""Clusters for tests, as context managers and as pytest fixtures (`raykube.testing.fixtures`).

`dev_cluster` is one process with simulated nodes. `full_cluster` is the cluster that `raykube up`
starts, with real pods. Both yield a `Cluster`.

The names are imported on first use, because pytest loads this package in every test run.
"""

from __future__ import annotations

from raykube import _platform, _shadowing

TYPE_CHECKING = False
if TYPE_CHECKING:
    from cluster.lab.harness.dev import dev_cluster
    from cluster.lab.harness.full import full_cluster
    from raykube import Cluster

__all__ = ["Cluster", "dev_cluster", "full_cluster"]
_MODULES = {
    "Cluster": "raykube",
    "dev_cluster": "cluster.lab.harness.dev",
    "full_cluster": "cluster.lab.harness.full",
}

if not TYPE_CHECKING:

    def __getattr__(name: str) -> object:
        if name not in __all__:
            raise AttributeError(f"module 'raykube.testing' has no attribute {name!r}")
        _platform.check()
        _shadowing.import_own("raykube._api")  # It sets the module that pickles of Cluster name.
        return getattr(_shadowing.import_own(_MODULES[name]), name)

    def __dir__() -> list[str]:
        return __all__
