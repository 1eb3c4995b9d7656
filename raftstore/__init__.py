"""The etcd role: a replicated, revisioned key-value store with watches and leases.

`raft` has the consensus and is the only user of PySyncObj, and `mvcc` has the pure multi-version
state. The package also has the member that serves clients, and the client. It knows nothing about
Kubernetes, or about how members are placed and supervised.
"""
