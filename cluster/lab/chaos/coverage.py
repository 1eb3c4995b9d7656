"""Compares the periods of faults and probes, to find what a run cannot have shown.

This module does no I/O.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from cluster.lab.chaos.checks.check_history import CheckHistory
from cluster.lab.chaos.faults import evidence

AFTERMATH_S = 10.0
"""A fault without a duration, such as a kill, must be followed by a probe within this time."""
STATUS_LAG_S = 1.0
"""A pod can run for this long before its status shows it."""
RELAYED = frozenset({"Partition", "Network", "HTTP"})
"""Actions during which all traffic of a target pod passes through its kubelet."""
REPLACING = frozenset({"DeletePod", "EvictPod", "KillContainer", "FailPod", "PowerOff"})
Row = dict[str, Any]


def unprobed(history: CheckHistory, faults: Sequence[Row]) -> Iterator[str]:
    """Yield a reason for each fault that fell between two probes of a check."""
    check = history.check
    has_rates = check.success_percent is not None or check.latency_s
    if check.at_end or (check.limits_time and not has_rates):
        return  # The upper bound of an outage already includes the time between probes.
    for fault in faults:
        start_s, for_s = fault["atSeconds"], fault["forSeconds"] or AFTERMATH_S
        is_in_window = check.after_s <= start_s and start_s + for_s <= check.until_s
        if fault["targets"] and is_in_window and not history.was_probed(start_s, start_s + for_s):
            advice = f"set its `every` to {min(for_s, check.period_s) / 2:.2g}s or less"
            if history.usual_s > for_s / 2:
                advice = f"let the fault last longer, because a probe takes {history.usual_s:.2g} s"
            yield f"was not probed during {evidence.title(fault)}; {advice}"


def leaks(faults: Sequence[Row], checks: Sequence[Row]) -> Iterator[str]:
    """Yield a reason for each outage that may have ended only because of a gap in a fault."""
    gaps = [
        (fault, gap) for fault in faults if fault["tookEffect"] for gap in fault.get("gaps", ())
    ]
    for check in (check for check in checks if check["limitSeconds"]):
        for fault, gap in gaps:
            start_s = gap["atSeconds"] - STATUS_LAG_S
            end_s = gap["atSeconds"] + gap["forSeconds"] + STATUS_LAG_S
            if any(start_s <= outage["untilSeconds"] <= end_s for outage in check["outages"]):
                what = f"{evidence.title(fault)} {evidence.describe_gap(gap)}"
                yield f"check {check['name']} recovered while {what}"


def lifted_pauses(faults: Sequence[Row]) -> Iterator[str]:
    """Yield a reason for each pause of a pod that another fault cut short.

    A restart by a liveness probe does not count, because it is the application's own remedy.
    """
    for pause in (fault for fault in faults if fault["action"] == "Pause"):
        for name, end_s in evidence.early_ends(pause).items():
            for other in faults:
                is_cause = other["action"] in REPLACING and name in other["targets"]
                if is_cause and pause["atSeconds"] <= other["atSeconds"] <= end_s + STATUS_LAG_S:
                    what = f"{evidence.title(pause)} was lifted early by {evidence.title(other)}"
                    yield f"{what}; shorten its `for`"


def side_effects(faults: Sequence[Row]) -> Iterator[tuple[float, str]]:
    """Yield the time and a description of each harm that the injection itself may have done."""
    pauses = [fault for fault in faults if fault["action"] == "Pause" and not fault.get("pods")]
    for fault in faults:
        for effect in fault.get("sideEffects", ()):
            yield effect["atSeconds"], f"{evidence.title(fault)}: {effect['text']}"
        for pause in pauses if fault["action"] in RELAYED and fault.get("pods") else ():
            start_s = max(each["atSeconds"] for each in (fault, pause))
            end_s = min(each["atSeconds"] + each["forSeconds"] for each in (fault, pause))
            if start_s < end_s and (nodes := {*pause["targets"]} & {*fault["components"]}):
                text = f"its traffic passes through {min(nodes)}, which another fault paused"
                yield start_s, f"{evidence.title(fault)}: {text}; do not let these faults overlap"
