"""A node's images: names, the content-addressed store, registries, unpacking and pull policy.

This package turns an image name into a directory on the host, or has a runtime pull the image.
`runtimes` runs containers from it.
"""
