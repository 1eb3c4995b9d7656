"""A node's cgroups: the QoS hierarchy, the limits of pods and containers, and their usage.

`limits` and `resources` are pure. `tree` writes cgroup v1 or v2 files, `detection` finds the usable
hierarchies, and `pods` manages the cgroups of a node's pods.
"""
