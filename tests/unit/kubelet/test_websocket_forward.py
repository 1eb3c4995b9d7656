"""Port forwarding over plain WebSocket."""

from __future__ import annotations

import asyncio
from unittest import mock

from actors.seams import system_seams
from cluster.kubelet.streams import websocket_forward


def test_a_client_that_disconnects_is_not_logged_as_an_error(monkeypatch, caplog):
    dialing = asyncio.Event()

    async def dial(_port):
        dialing.set()
        await asyncio.Event().wait()

    async def disconnect():
        await dialing.wait()

    socket = mock.AsyncMock(receive=disconnect)
    monkeypatch.setattr(websocket_forward, "WebSocket", lambda _link: socket)
    forward = websocket_forward.WebSocketPortForward(None, "", [80, 81], dial, system_seams().clock)
    asyncio.run(forward.run())
    assert caplog.records == []
