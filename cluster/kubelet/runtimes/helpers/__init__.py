"""The helper processes that the process runtime starts alongside the kubelet.

The `launcher` forks a `shim` for each container and a `session` for each exec. Both stay outside
the container. They pass the OCI bundle to an executor: `builtin`, `traced` without namespaces, or
`external` for runc and other OCI runtimes. The helpers outlive the kubelet, and import only the
standard library, `actors.syscalls` and `actors.state_files`.

- The shim neither occupies PID 1 nor appears in `/proc`. If it dies, the container is killed.
- A process that enters a container is non-dumpable, cannot import modules, and closes the host's
  descriptors. Python runs from a read-only mount, so `/proc/self/exe` cannot overwrite it.
- The root is mounted in a short-lived namespace, so a crash leaves no mounts. Mount points are
  resolved after `pivot_root`, so links cannot reach the host. This needs Linux 5.2.
- `builtin` has no device cgroup, and mounts writable directories with `nodev` instead.
- The kubelet owns the cgroups. With cgroup v1, paths differ between hierarchies, so the executor
  starts inside the pod's cgroups.
- An upgrade replaces the helpers under a running kubelet, so `legacy` keeps the old entry points.

proot needs four workarounds. It ignores stop signals and loses exit codes (`proot_entry`), lets
unknown system calls act on the host's paths (`proot_filter`), disables the vDSO with its host name
option (`proot_calls`), and in version 5.1 corrupts the heap after `posix_spawn` (`proot_loader`).
"""
