"""Starting envtest's optional components when a request to the API server fails."""

from __future__ import annotations

import asyncio
import contextlib

import pytest

from actors.seams import system_seams
from cluster.client import Client, UnknownOutcome
from cluster.lab.envtest import components
from cluster.lab.envtest.options import Options
from cluster.machinery.status import ApiError

FORBIDDEN = ApiError({"code": 403, "reason": "Forbidden", "message": "denied by a policy"})
TIMEOUT = ApiError({"code": 504, "reason": "Timeout", "message": "too slow"})
OVERLOAD = ApiError({"code": 429, "reason": "TooManyRequests", "message": "too many"})


async def start(options: Options) -> None:
    async with contextlib.AsyncExitStack() as stops:
        access = {"servers": ["http://127.0.0.1:1"]}
        await components.start(system_seams(), options, {}, access, stops)


@pytest.mark.parametrize(
    ("failure", "message"),
    [
        (FORBIDDEN, "denied by a policy; check the API server's admission"),
        (OVERLOAD, "too many; .*run fewer tests in parallel"),
        (TIMEOUT, "too slow; .*run fewer tests in parallel"),
        (UnknownOutcome("timed out"), "timed out; .*run fewer tests in parallel"),
    ],
)
def test_a_failed_request_is_reported_with_its_cause(
    monkeypatch: pytest.MonkeyPatch, failure: Exception, message: str
) -> None:
    async def fail(*arguments: object) -> None:
        raise failure

    monkeypatch.setattr(Client, "delete", fail)
    # The executable prints an OSError as one line, and any other exception as a traceback.
    with pytest.raises(OSError, match=message):
        asyncio.run(start(Options(scheduler=True)))
