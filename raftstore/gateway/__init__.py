"""Serves etcd's v3 gRPC protocol in front of the store, so that etcd's clients work unmodified.

This package has etcd's messages, status codes, header fields and size limits. The gateway is a
stateless client of the store, which provides all guarantees. Its most frequent calls skip the
socket if the leader runs in the same process: see `direct`.

A member scans a large range in batches of 5,000 keys, and splits a result above 1 MiB into slices,
so that other work can run in between and an abandoned read is freed at once. The gateway buffers at
most 3 MiB for a watch client that does not read. The watch then catches up from the history.
"""
