"""Reads and writes the files of bbolt, the database in which etcd keeps its state.

This package handles pages, page trees and buckets, and writes only whole files. The content of
etcd's buckets is in `raftstore.backup`.
"""
