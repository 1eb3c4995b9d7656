"""The hosts that run components.

`ray` runs each actor in its own process, and `local` runs all actors in the current process.
"""
