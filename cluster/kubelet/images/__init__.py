"""Manages a node's images: names, storage, registries, unpacking and pull policies.

This package turns an image name into a root directory on the host, or asks the container runtime to
pull the image. `runtimes` then runs containers from the image.

- Layers are merged into one directory per image and ID mapping. Shared layers are duplicated, but
  unpacking needs no root. A file whose owner is not mapped belongs to root.
- Layers are untrusted. Paths are resolved against a descriptor of the image's root, device files
  are skipped, digests are checked, and headers, sizes, depths and link counts are limited.
- The store is private, because it contains setuid programs.
- Each user of an image holds a shared `flock`, so references cannot leak and no daemon is needed.
- Without overlayfs, a root is a copy, because a write through a hard link would change the image.
"""
