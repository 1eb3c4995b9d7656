"""Runs an experiment during a stress test and merges the two results.

The experiment has its own process, because its checks would delay the timed requests.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import signal
from collections.abc import Sequence

from cluster.lab.results.claims import (
    PASSED,
    Claim,
    conclude,
    judgement,
)
from cluster.lab.results.records import (
    Judgement,
)
from cluster.lab.results.time_axis import shifted
from cluster.lab.stress.records import (
    StressJudgement,
)
from cluster.lab.stress.verdict import COMPLETE, prefixed

FIGURES = ("acknowledgedWrites", "lostWrites", "longestOutageSeconds")
TIMED = ("checks", "faults", "leaders", "histories", "logs")


async def run(command: Sequence[str]) -> Judgement:
    """Run `raykube chaos run` and return its result, which is partial if the task is cancelled."""
    # In its own session, the experiment does not receive Ctrl-C a second time from the terminal.
    process = await asyncio.create_subprocess_exec(
        *command, stdout=asyncio.subprocess.PIPE, start_new_session=True
    )
    try:
        result: Judgement = json.loads(await _printed(process))
    except ValueError:
        reason = f"it exited without a result, with exit code {process.returncode}"
        return judgement([Claim(COMPLETE, doubts=[reason])])
    return result


async def _printed(process: asyncio.subprocess.Process) -> bytes:
    assert process.stdout is not None
    printed = bytearray()
    while not process.stdout.at_eof():
        try:
            printed += await process.stdout.read(1 << 20)
        except asyncio.CancelledError:
            with contextlib.suppress(ProcessLookupError):
                process.send_signal(signal.SIGINT)
    await process.wait()
    return bytes(printed)


def joined(stress: StressJudgement, experiment: Judgement) -> StressJudgement:
    """Merge the results of a stress test and a chaos experiment.

    The claims of both count, and the experiment's times are shifted to the test's timeline.
    """
    claims = [*experiment["claims"]]
    if experiment["verdict"] == PASSED and not experiment["faults"]:
        claims.append(Claim("a fault was injected", doubts=["no fault was injected"]).record())
    later_s = experiment.get("begunUnixSeconds", 0) - stress["begunUnixSeconds"]
    return {
        **stress,
        **shifted({name: experiment.get(name, []) for name in TIMED}, later_s),
        **conclude([*stress["claims"], *prefixed("experiment", claims)]),
        "warnings": [*stress["warnings"], *experiment["warnings"]],
        "figures": stress["figures"] | {name: experiment["figures"].get(name) for name in FIGURES},
        "objectives": [*stress["objectives"], *experiment["objectives"]],
    }
