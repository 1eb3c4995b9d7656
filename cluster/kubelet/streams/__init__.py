"""The kubelet's exec, attach and port-forward protocols.

This package implements the remote command protocols (SPDY v1 to v4, WebSocket v4, v5 and their
base64 variants) and the port-forward protocols. Framing is in `cluster.streaming`, and
`engine.interface.interactive` runs the commands.

- Go clients ignore SPDY's windows, so TCP backpressure bounds memory instead, at 256 KiB per link.
- Only a write reveals a dead peer with a full buffer, so the kubelet pings every 10 s.
- Closing with unread input would discard output, so the server waits up to 10 minutes for the
  client to close.
- Attached clients connect to the shim. A client that is 1 MiB behind blocks the container, and is
  disconnected after 5 s without a read.
"""
