"""The store's multi-version state, as deterministic in-memory data structures.

This package implements revisions, key histories, transactions, leases, client sessions and the
state machine that combines them. It uses no clock, randomness, sockets or files, so the same
commands produce the same state on every member.
"""
