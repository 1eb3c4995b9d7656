"""The helper processes that the process runtime starts alongside the kubelet.

The `launcher` forks a `shim` for each container and a `session` for each exec. Both stay outside
the container. They pass the OCI bundle to an executor: `builtin`, or `external` for runc and other
OCI runtimes. The helpers outlive the kubelet, and import only the standard library and
`actors.syscalls`.
"""
