"""The URL that a browser is given reveals the dashboard's token only to its user, and only once."""

import asyncio
import contextlib
import os
from http.client import HTTPConnection
from urllib.parse import urlsplit

import pytest

from cluster.dashboard import browser_redirect

TARGET = "http://127.0.0.1:1/token/"


def location(url: str) -> str | None:
    with contextlib.closing(HTTPConnection(urlsplit(url).netloc)) as connection:
        connection.request("GET", urlsplit(url).path)
        with connection.getresponse() as response:
            return response.getheader("Location")


def test_only_the_first_request_of_the_user_is_redirected(monkeypatch: pytest.MonkeyPatch) -> None:
    async def test() -> None:
        async with browser_redirect.serving(TARGET) as url:
            assert await asyncio.to_thread(location, url + "x") is None
            with monkeypatch.context() as patch:
                patch.setattr(os, "geteuid", lambda: os.getuid() + 1)
                assert await asyncio.to_thread(location, url) is None
            assert await asyncio.to_thread(location, url) == TARGET
            assert await asyncio.to_thread(location, url) is None

    asyncio.run(test())
