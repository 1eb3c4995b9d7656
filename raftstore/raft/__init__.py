"""Replication: PySyncObj with our overrides, the write-ahead log, snapshots and peer links.

Start at `engine`. The meaning of the commands is in `mvcc`, and their clients are in `member`.
"""
