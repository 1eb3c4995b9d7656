"""Requests to a cluster's supervisor, and the socket that serves them on the supervisor's host.

The socket takes one JSON request and one JSON response per connection. It lets commands such as
`kill` and `down` work without a Ray driver, which takes 1.4 s to start and requires a local raylet.
Only the owner of the cluster's directory can connect. Other hosts send the same requests through
Ray, with `Hosts.ask_supervisor`.
"""

from actors.control.client import LOCK, call, is_served, socket_path

__all__ = ["LOCK", "call", "is_served", "socket_path"]
