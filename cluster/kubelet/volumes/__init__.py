"""Pod volumes: their contents (`payload`, pure), how they are written and where they mount.

Mounting them inside a container is done by `runtimes.helpers`.
"""
