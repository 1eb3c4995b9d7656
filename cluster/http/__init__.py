"""HTTP/1.1 on asyncio: a server (`listener`, `connection`) and a client (`client`).

This package handles bytes on a connection. It knows nothing about API paths or objects.
"""
