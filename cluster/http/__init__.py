"""An asyncio HTTP/1.1 server with pipelining, streaming, size limits and timeouts.

This package handles bytes on a connection. It knows nothing about API paths or objects.
"""
