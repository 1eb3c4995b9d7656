"""A replicated, revisioned key-value store with watches and leases, which replaces etcd.

`raft` implements consensus and is the only user of PySyncObj. `mvcc` implements the multi-version
state. The package also contains the server (`member`) and the client. It is independent of
Kubernetes, and of how members are placed and supervised.
"""

from raykube import _shared_names

_shared_names.share(__name__)
