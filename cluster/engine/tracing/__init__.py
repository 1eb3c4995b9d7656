"""Emulates, by tracing system calls, what a host does not allow a container to have.

With a single user ID, the tracer emulates users (`id_calls`) and the owners of files (`file_calls`,
`permissions`). Without namespaces, it also emulates the root and the mounts (`translated_view`,
`path_calls`, `loader`). It is no security boundary.

The emulation cannot wait until a container first changes its user. Common base images have files of
other users and groups, such as /etc/shadow, and a filter cannot see which path a `stat` names. The
`marked_view` makes the other paths as cheap as an intercepted call can be.

A seccomp filter limits the tracing to the calls in `call_table`, so I/O runs at full speed. The
`listener` serves the `stat` family with seccomp notifications. The other calls need ptrace, because
a notification can neither replace a call's path nor observe its result.
A thread waits while its call is handled, so the code from `tracer` to `stat_calls` is a hot path.
The tracer's working directory is the host's /proc, so `123/fd/4` names a thread's descriptor.
"""
