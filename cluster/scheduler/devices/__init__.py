"""Device allocation for dynamic resource allocation (DRA).

This package finds a node's devices, matches them to requests, and searches for a set that satisfies
all claims of a pod. The DynamicResources plugin writes the result. This package performs no I/O.
"""
