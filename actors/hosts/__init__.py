"""The hosts that run components.

`ray` runs each actor in its own process.
"""
