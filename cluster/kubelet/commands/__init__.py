"""The commands that a node runs for the Python API (see `machinery.node_commands`).

Unlike a `kubectl exec`, such a command belongs to the node and not to a connection. `table` finds
it by its ID, `command` runs it, `buffers` holds its streams between requests, and `exits` decides
whether its exit code is a result. The state is in memory: a restart of the kubelet kills the
commands, and their clients learn that they were lost.
"""
