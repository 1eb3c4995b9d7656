"""Multi-version state as pure data structures: the same commands give the same state anywhere.

This package has revisions, key histories, transactions, leases, client sessions and the state
machine that combines them. It uses no time, randomness, sockets or files.
"""
