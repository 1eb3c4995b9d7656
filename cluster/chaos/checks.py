"""A user's own checks: an HTTP answer, a Prometheus query, a command or a Python function, again
and again while the experiment runs."""

from __future__ import annotations

import asyncio
import json
import sys
import time
import urllib.error
import urllib.parse
import urllib.request
from collections.abc import Mapping
from dataclasses import dataclass, field
from http.client import HTTPException
from typing import Any

from cluster.chaos.experiment import Check

SHOWN = 300
READ_BYTES = 1 << 20
PYTHON = (sys.executable, "-P", "-m", "cluster.chaos.python_check")


@dataclass
class Asked:
    """One check and its answers."""

    check: Check
    failures: int = 0
    answers: int = 0
    longest_outage_s: float = 0.0
    last_problem: str = ""
    unanswered: bool = False
    """Whoever waited for a good answer gave up."""
    _failing_since_s: float | None = field(default=None, repr=False)

    async def run(self) -> None:
        """Until cancelled."""
        while True:
            begun_s = time.monotonic()
            self.note(await self.ask(), begun_s, time.monotonic())
            await asyncio.sleep(max(0.0, self.check.every_s - (time.monotonic() - begun_s)))

    def note(self, problem: str, begun_s: float, ended_s: float) -> None:
        self.answers += 1
        if not problem:
            self._failing_since_s = None
            return
        self.failures += 1
        self.last_problem = problem
        since_s = self._failing_since_s = self._failing_since_s or begun_s
        self.longest_outage_s = max(self.longest_outage_s, ended_s - since_s)

    @property
    def broken(self) -> bool:
        return self.unanswered or self.longest_outage_s > self.check.longest_outage_s

    async def ask(self) -> str:
        """What is wrong; empty: nothing."""
        if self.check.http is not None:
            return await asyncio.to_thread(_request, self.check.http, self.check.timeout_s)
        if self.check.prometheus is not None:
            return await asyncio.to_thread(_query, self.check.prometheus, self.check.timeout_s)
        command = [*PYTHON, self.check.python] if self.check.python else [*self.check.command]
        return await _command(command, self.check.timeout_s)


def _request(http: Mapping[str, Any], timeout_s: float) -> str:
    try:
        with urllib.request.urlopen(http["url"], timeout=timeout_s) as answer:
            status, body = answer.status, answer.read(READ_BYTES).decode(errors="replace")
    except urllib.error.HTTPError as error:
        status, body = error.code, ""
    except (OSError, HTTPException) as error:
        return _said(error)
    if status != http["status"]:
        return f"answered {status}"
    wanted = http.get("contains")
    return "" if wanted is None or wanted in body else f"the answer does not contain {wanted!r}"


def _query(prometheus: Mapping[str, Any], timeout_s: float) -> str:
    words = urllib.parse.urlencode({"query": prometheus["query"]})
    url = f"{prometheus['url'].rstrip('/')}/api/v1/query?{words}"
    try:
        with urllib.request.urlopen(url, timeout=timeout_s) as answer:
            found = json.loads(answer.read(READ_BYTES))
        has_result = bool(found["data"]["result"])
    except urllib.error.HTTPError as error:
        return f"answered {error.code}: {error.read(SHOWN).decode(errors='replace')}"
    except (OSError, HTTPException) as error:
        return _said(error)
    except (ValueError, KeyError, TypeError):
        return f"{url} is not answered as by Prometheus"
    return "" if has_result else "the query has no result"


def _said(error: Exception) -> str:
    return str(error) if isinstance(error, OSError) else f"no HTTP answer: {error!r}"[:SHOWN]


async def _command(command: list[str], timeout_s: float) -> str:
    pipe = asyncio.subprocess.PIPE
    try:
        process = await asyncio.create_subprocess_exec(*command, stdout=pipe, stderr=pipe)
    except OSError as error:
        return f"{command[0]}: {error.strerror}"
    try:
        async with asyncio.timeout(timeout_s):
            output, errors = await process.communicate()
    except TimeoutError:
        return f"no answer within {timeout_s:g} s"
    finally:
        if process.returncode is None:
            process.kill()
            await process.wait()
    said = (errors or output).decode(errors="replace").strip()[-SHOWN:]
    return f"exit code {process.returncode}: {said}" if process.returncode else ""
