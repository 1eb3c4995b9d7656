"""The size of WebSocket messages in exec, attach and port-forward."""

from __future__ import annotations

import asyncio
import base64

import pytest
from wsproto.connection import Connection, ConnectionType

from cluster.streaming.websocket import WebSocket


class RecordingLink:
    def __init__(self) -> None:
        self.client = Connection(ConnectionType.CLIENT)

    async def write(self, data: bytes, *, urgent: bool = False) -> None:
        self.client.receive_data(data)


@pytest.mark.parametrize("as_base64", [False, True])
@pytest.mark.parametrize("size", [0, 200_000])
def test_output_fits_the_message_limit_of_common_clients(size: int, as_base64: bool) -> None:
    link, data = RecordingLink(), b"0123456789" * (size // 10)
    asyncio.run(WebSocket(link).send_on_channel(1, data, as_base64=as_base64))
    messages = [event.data for event in link.client.events()]
    assert {message[0] for message in messages} == {"1" if as_base64 else 1}
    assert max(map(len, messages)) <= 65_536
    decode = base64.b64decode if as_base64 else bytes
    assert b"".join(decode(message[1:]) for message in messages) == data
