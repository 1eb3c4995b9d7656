"""Runs Chaos Mesh's objects as Experiments: see docs/chaos-mesh.md.

`translation` is the pure translator, and `controller` runs the objects that are applied.
"""
