"""The connections to an aggregated API server."""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest

from actors.seams import system_seams
from cluster.apiserver.aggregation.links import Link
from cluster.apiserver.proxying.answers import BackendError
from cluster.http.client_connection import ConnectionLost


def test_a_request_whose_endpoint_is_removed_fails_as_a_backend_error() -> None:
    async def test() -> None:
        async def remove_endpoint() -> None:
            link.keep(set())
            raise ConnectionLost("closed")

        link = Link(system_seams(), mock.Mock(skip_verify=True), {})
        connection = mock.Mock(head=remove_endpoint)
        with mock.patch("cluster.client.pool.connect", return_value=connection):
            await link.exchange(("127.0.0.1", 443), b"", repeatable=True)

    with pytest.raises(BackendError, match="was removed"):
        asyncio.run(test())
