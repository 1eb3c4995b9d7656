"""Sends an API request of the generated load, and records its outcome in a `Call` object."""

from __future__ import annotations

import time
from collections.abc import Awaitable, Callable, Container

from cluster.client.errors import ClientError, UnknownOutcome
from cluster.lab.chaos.load.history import WRITES, Call
from cluster.machinery.meta import Object
from cluster.machinery.status import ApiError


async def noted(
    call: Call, send: Callable[[], Awaitable[Object]], expected: Container[str]
) -> Object | None:
    """Send a request, record its outcome in `call`, and return the response if it succeeded.

    `expected` lists the rejection reasons that do not count as failures.
    """
    try:
        answer = await send()
    except UnknownOutcome as error:
        call.outcome = "unknown" if call.verb in WRITES else "failed"
        call.detail = str(error)
    except ClientError as error:
        call.outcome, call.detail = "failed", f"{type(error).__name__}: {error}"
    except ApiError as error:
        is_expected = error.reason in expected
        call.outcome = "refused" if is_expected else "failed"
        call.detail = error.reason if is_expected else f"{error.code} {error.reason}: {error}"
    else:
        call.outcome = "ok"
        return answer
    finally:
        call.returned_s = time.monotonic()
    return None
