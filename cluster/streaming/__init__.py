"""Connections upgraded from HTTP to SPDY/3.1 or WebSocket, and relays between them.

This package handles frames, streams and backpressure. `spdy.headers`, `spdy.frames` and
`spdy.session` are pure. The exec and port-forward protocols, authorization and HTTP are elsewhere.
"""
