"""The process that forwards connections from the host into a rootless cluster."""

from __future__ import annotations

import socket

from actors import ports
from cluster.rootless.forwarding import take


def test_an_address_that_is_still_in_use_is_taken_later() -> None:
    with socket.create_server(("127.0.0.1", 0)) as earlier:
        address = f"127.0.0.1:{earlier.getsockname()[1]}"
        assert take(address) is None
    taken = take(address)
    assert taken is not None
    with taken:
        assert not ports.is_free(*taken.getsockname())
