"""Pod networking for nodes that run as root: one network namespace per pod.

This package manages the namespaces, links, addresses and routes of a node and its pods.
`kubelet.sandbox` allocates pod addresses, and `cluster.proxy` handles Service traffic.
"""
