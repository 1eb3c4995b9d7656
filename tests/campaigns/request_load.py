"""Opens HTTP connections to one address at a steady rate until standard input closes.

usage: python -m campaigns.request_load HOST PORT PER_SECOND

Prints a JSON object with the number of responses, the failures by cause, and the responses' last
lines.
"""

from __future__ import annotations

import asyncio
import json
import sys
import time
from collections import Counter
from dataclasses import dataclass, field

from actors.tasks import Tasks, alongside

ATTEMPT_TIMEOUT_S = 10.0
_UNDER_WAY_MAX = 2000


@dataclass
class Answers:
    answered: int = 0
    failed: int = 0
    errors: Counter[str] = field(default_factory=Counter)
    lines: Counter[str] = field(default_factory=Counter)
    """The last line of each response."""


async def ask(host: str, port: int, answers: Answers) -> None:
    writer = None
    try:
        async with asyncio.timeout(ATTEMPT_TIMEOUT_S):
            reader, writer = await asyncio.open_connection(host, port)
            writer.write(b"GET / HTTP/1.0\r\n\r\n")
            answer = await reader.read()
        if b" 200 " not in answer.partition(b"\r\n")[0]:
            raise ConnectionError(f"answered {answer[:40]!r}")
        answers.answered += 1
        answers.lines[answer.decode().splitlines()[-1]] += 1
    except (OSError, TimeoutError) as error:
        answers.failed += 1
        answers.errors[repr(error)] += 1
    finally:
        if writer is not None:
            writer.close()


async def load(host: str, port: int, per_s: float) -> Answers:
    """Send requests, catching up after delays so that the average rate holds."""
    answers, tasks, sent = Answers(), Tasks(), 0
    under_way = set[asyncio.Task[None]]()
    begun_s = time.monotonic()
    async with alongside(asyncio.to_thread(sys.stdin.read)) as [ended]:
        while not ended.done():
            due = int((time.monotonic() - begun_s) * per_s)
            for _ in range(min(due - sent, _UNDER_WAY_MAX - len(under_way))):
                request = tasks.run("request", ask(host, port, answers))
                under_way.add(request)
                request.add_done_callback(under_way.discard)
                sent += 1
            await asyncio.sleep(0.01)
    await asyncio.gather(*under_way)
    return answers


def main() -> None:
    host, port, per_s = sys.argv[1:]
    print(json.dumps(vars(asyncio.run(load(host, int(port), float(per_s))))))


if __name__ == "__main__":
    main()
