"""The kubelet's exec, attach and port-forward protocols.

This package implements the remote command protocols (SPDY v1 to v4, WebSocket v4, v5 and their
base64 variants) and the port-forward protocols. Framing is in `cluster.streaming`, and
`runtimes.interactive` runs the commands.
"""
