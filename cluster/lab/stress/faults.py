"""Runs an experiment during a stress test and merges the two results.

The experiment has its own process, because its checks would delay the timed requests.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import signal
from collections.abc import Sequence

from cluster.lab.results.claims import PASSED, UNDECIDED, worst
from cluster.lab.results.time_axis import shifted
from cluster.lab.stress.records import Row

FIGURES = ("acknowledgedWrites", "lostWrites", "longestOutageSeconds")
TIMED = ("checks", "faults", "leaders", "histories", "logs")


async def run(command: Sequence[str]) -> Row:
    """Run `raykube chaos run` and return its result, which is partial if the task is cancelled."""
    # In its own session, the experiment does not receive Ctrl-C a second time from the terminal.
    process = await asyncio.create_subprocess_exec(
        *command, stdout=asyncio.subprocess.PIPE, start_new_session=True
    )
    try:
        result: Row = json.loads(await _printed(process))
    except ValueError:
        reason = f"it exited without a result, with exit code {process.returncode}"
        return {"verdict": UNDECIDED, "reasons": [reason]}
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


def joined(stress: Row, experiment: Row) -> Row:
    """Merge the results of a stress test and a chaos experiment.

    The worse verdict wins, and the experiment's times are shifted to the test's timeline.
    """
    verdicts, reasons = [stress["verdict"], experiment["verdict"]], [*experiment["reasons"]]
    if experiment["verdict"] == PASSED and not experiment.get("faults"):
        verdicts.append(UNDECIDED)
        reasons.append("no fault was injected")
    later_s = experiment.get("begunUnixSeconds", 0) - stress["begunUnixSeconds"]
    figures = experiment.get("figures", {})
    return stress | {
        "verdict": worst(verdicts),
        "reasons": [*stress["reasons"], *(f"experiment: {r}" for r in reasons)],
        "warnings": [*stress["warnings"], *experiment.get("warnings", ())],
        "figures": stress["figures"] | {name: figures.get(name) for name in FIGURES},
        "objectives": [*stress["objectives"], *experiment.get("objectives", ())],
        **{name: shifted(experiment.get(name, []), later_s) for name in TIMED},
    }
