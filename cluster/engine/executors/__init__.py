"""Runs OCI bundles: `external` with runc or a similar program, `builtin` with namespaces, and
`traced` or `proot_executor` without namespaces.

- A process that enters a container is non-dumpable, cannot import modules, and closes the host's
  descriptors.
- The root is mounted in a short-lived namespace, so a crash leaves no mounts. Mount points are
  resolved after `pivot_root`, so links cannot reach the host. This needs Linux 5.2.
- `builtin` has no device cgroup, and mounts writable directories with `nodev` instead.
- The kubelet owns the cgroups. With cgroup v1, paths differ between hierarchies, so the executor
  starts inside the pod's cgroups.

proot needs four workarounds. It ignores stop signals and loses exit codes (`proot_entry`), lets
unknown system calls act on the host's paths (`proot_filter`), disables the vDSO with its host name
option (`proot_calls`), and in version 5.1 corrupts the heap after `posix_spawn` (`proot_loader`).
"""
