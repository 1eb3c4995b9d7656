"""The store's multi-version state, as deterministic in-memory data structures.

This package implements revisions, key histories, transactions, leases, client sessions and the
state machine that combines them. It uses no clock, randomness, sockets or files, so the same
commands produce the same state on every member.

Old values of at least 384 bytes are compressed with zstd in blocks of 32 KiB, except for the latest
4 MiB. A compaction takes effect at once, but frees old versions in steps of 2,000 revisions.
Snapshots wait for the last step.
"""
