"""Runs Chaos Mesh objects as Experiments (see docs/guides/chaos-mesh.md).

`translation` converts the objects, and `controller` runs those that are applied to the cluster.
"""
