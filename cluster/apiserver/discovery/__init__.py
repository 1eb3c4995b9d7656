"""Discovery documents, in the legacy format (one per version) and the aggregated format.

They cover this server and the aggregated servers. `aggregation` fetches what the latter serve.
"""

from cluster.apiserver.discovery.served import CurrentDiscovery, Others, RemoteVersion

__all__ = ["CurrentDiscovery", "Others", "RemoteVersion"]
