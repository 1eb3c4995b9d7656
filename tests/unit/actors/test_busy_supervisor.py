"""A supervisor whose socket's backlog is full."""

from __future__ import annotations

import socket
import tempfile
import threading
from concurrent.futures import ThreadPoolExecutor
from unittest import mock

from patience import seconds

from actors import control
from actors.control import client, messages


def test_a_call_waits_for_capacity() -> None:
    refused = threading.Event()
    with (
        tempfile.TemporaryDirectory() as folder,
        socket.socket(socket.AF_UNIX) as listener,
        mock.patch.object(client, "time", wraps=client.time) as clock,
        ThreadPoolExecutor() as pool,
    ):
        clock.sleep = lambda _: refused.set()
        listener.bind(control.socket_path(folder))
        listener.listen(0)
        assert control.is_served(folder)  # which fills the backlog
        answer = pool.submit(control.call, folder, messages.GetStatus())
        assert refused.wait(seconds())
        listener.accept()[0].close()
        with listener.accept()[0] as connection:
            connection.sendall(b'{"result": 7}\n')
            assert answer.result() == 7
