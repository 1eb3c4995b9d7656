"""Discovery documents, in the legacy format (one per version) and the aggregated format.

They cover this server and the aggregated API servers, whose resources the `aggregation` package
fetches.
"""

from cluster.apiserver.discovery.served import CurrentDiscovery, Others, RemoteVersion

__all__ = ["CurrentDiscovery", "Others", "RemoteVersion"]
