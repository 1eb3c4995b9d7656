"""Processes that the process runtime starts next to the kubelet. Standard library only.

The `launcher` forks a `shim` for each container and a `session` for each exec. Both stay outside
the container. They hand the OCI bundle to an executor: `builtin`, or `external` for runc and other
OCI runtimes. The helpers outlive the kubelet, and import only `actors.syscalls` from the rest of
the project.
"""
