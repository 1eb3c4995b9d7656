"""Replication: PySyncObj with our overrides, the write-ahead log, snapshots and peer links.

Start reading at `engine`. This package treats commands as opaque: `mvcc` executes them, and
`member` serves the clients that send them.
"""
