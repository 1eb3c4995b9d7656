"""The storage layer: stored encoding, one registry per resource, and the watch cache.

It implements transactions, revisions, deletion, allocation, lists and watches. HTTP, users and
media types are in `cluster.apiserver`. The rules of each kind are in `cluster.machinery`.
"""
