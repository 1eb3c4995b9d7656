"""Backups in etcd's format, so that a backup of either store can be restored into the other.

This package maps the buckets of etcd 3.4's bbolt database to the store's records, saves a member's
backup, and creates data directories from a backup. The bbolt file layout is in `raftstore.bolt`.

A backup has a SHA-256 checksum at its end. It is built in `scratch_folder`, because the first page
points to roots that are known only at the end. Sub-revisions may be renumbered, but keep their
order.
"""
