"""Turns an image's name into a stack of directories on the host. `local` is the entry point.

- A layer is unpacked once for each ID mapping. A file whose owner is not mapped belongs to root.
- Layers are untrusted. Paths are resolved against a descriptor of the image's root, device files
  are skipped, digests are checked, and headers, sizes, depths and link counts are limited.
- The store is private, because it contains setuid programs.
- Each user of an image holds a shared `flock`, so references cannot leak and no daemon is needed.
- Knowing a digest grants no access: manifests and peers' blobs are reused only within a repository.
"""
