"""Rootless clusters, which run in their own namespaces with the user mapped to root.

In these namespaces pods have their own networks and Services can use any port, as in a cluster run
by root. `namespaces` creates and enters the namespaces, `init` is their init process,
`port_forwarder` forwards connections from the host, and `reexec` runs commands in the namespaces
and gives pods outbound access.
"""
