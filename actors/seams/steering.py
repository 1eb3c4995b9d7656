"""Controls which of the sockets that share an address receives a connection or datagram."""

from __future__ import annotations

import contextlib
import ctypes
import socket
import struct

_ATTACH = 51
"""SO_ATTACH_REUSEPORT_CBPF"""
_RETURN = 0x06
"""The filter's only instruction, which returns the index of the chosen socket."""
_FIRST, _NONE = 0, 0xFFFFFFFF
"""For an index that no socket has, the kernel distributes the traffic evenly."""


def steer(shared: socket.socket, *, to_one: bool) -> None:
    """Send all traffic for a shared port to one socket, or distribute it over all its sockets.

    Kernels without SO_ATTACH_REUSEPORT_CBPF always distribute the traffic.
    """
    code = ctypes.create_string_buffer(
        struct.pack("HBBI", _RETURN, 0, 0, _FIRST if to_one else _NONE)
    )
    program = struct.pack("HL", 1, ctypes.addressof(code))
    with contextlib.suppress(OSError):
        shared.setsockopt(socket.SOL_SOCKET, _ATTACH, program)
