"""The API server, which serves the objects in `cluster.storage` over HTTPS.

This package handles HTTP, routing, access control, discovery and the wire semantics of each verb.
Persistence is in `cluster.storage`, and object schemas and validation in `cluster.machinery`.
"""
