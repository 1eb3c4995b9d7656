"""Serves etcd's v3 gRPC protocol in front of the store, so that etcd's clients work unmodified.

This package has etcd's messages, status codes, header fields and size limits. The gateway is a
stateless client of the store, which provides all guarantees.
"""
