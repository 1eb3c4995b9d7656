"""A server for gRPC and plain HTTP on one port: HTTP/2 (RFC 9113) and HTTP/1.1.

docs/internals/design.md explains why it uses neither grpcio's server nor h2.
"""
