"""Namespaces in which an ordinary user is root, and their connection to the host.

On a private Ray head, one set of namespaces contains the whole cluster. On other Ray clusters, and
with `--node-network own`, each node has a set. See docs/internals/design.md.
"""
