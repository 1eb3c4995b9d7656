"""Manages a node's images: names, storage, registries, unpacking and pull policies.

This package turns an image name into a root directory on the host, or asks the container runtime to
pull the image. `runtimes` then runs containers from the image.
"""
