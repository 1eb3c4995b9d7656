"""Kills each part of a cluster once, while clients write and an application serves requests.

Each kill is one experiment. A JSON line for each gives the longest gap between writes, the longest
outage of the application, and the recovery time. The exit code is 1 unless every experiment passed.
"""

from __future__ import annotations

import argparse
import asyncio
import sys
from collections.abc import Sequence

from campaigns.experiments import kubectl, perform, print_line
from cluster.lab.results.claims import PASSED
from cluster.lab.results.records import Result
from cluster.machinery.meta import Object

NAMESPACE = "faults"
FRONTEND = {"namespace": NAMESPACE, "selector": "app=guestbook,tier=frontend"}
FAULTS: dict[str, Object] = {
    "a pod's process": {"action": "KillContainer", "target": {"pods": FRONTEND}},
    "the store's leader": {"action": "Kill", "target": {"kind": "store", "leader": True}},
    "the API server": {"action": "Kill", "target": {"name": "api-server-0"}},
    "the active scheduler": {"action": "Kill", "target": {"kind": "scheduler", "leader": True}},
    "the active controller manager": {
        "action": "Kill", "target": {"kind": "controller-manager", "leader": True},
    },
    "a node": {"action": "PowerOff", "target": {"name": "node-0"}},
    "every store member": {"action": "Kill", "target": {"kind": "store", "percent": 100}},
}  # fmt: skip


async def run(folder: str, faults: Sequence[str], connections: str) -> bool:
    """Return whether all experiments passed."""
    service = ("-n", NAMESPACE, "get", "service", "guestbook", "-o=jsonpath={.spec.ports[0].port}")
    http = {"url": f"http://guestbook.{NAMESPACE}.svc:{kubectl(folder, *service)}/"}
    check = {"name": "guestbook", "http": http, "every": "50ms", "longestOutage": "2m"}
    results = [await _kill(folder, name, check, connections) for name in faults]
    acknowledged, lost = (
        [result["figures"][key] for result in results]
        for key in ("acknowledgedWrites", "lostWrites")
    )
    print_line({
        "acknowledged_writes": sum(acknowledged), "lost": None if None in lost else sum(lost),
        "missing": [r for result in results for r in result["reasons"] if "are lost" in r],
    })  # fmt: skip
    return all(result["verdict"] == PASSED for result in results)


async def _kill(folder: str, name: str, check: Object, connections: str) -> Result:
    fault = {**FAULTS[name], "after": "500ms", "for": "0s"}
    if fault["action"] == "PowerOff":
        fault["powerOff"] = {"connections": connections}
    load = {"clients": 2, "writesPerSecond": 20}
    spec = {"duration": "500ms", "load": load, "checks": [check], "faults": [fault]}
    result = await perform(folder, "smoke", spec)
    if not result["faults"]:
        print_line({"fault": name, "error": "; ".join(result["reasons"])})
        return result
    figures, (probed,) = result["figures"], result["checks"]
    print_line({
        "fault": name,
        "killed": ", ".join(result["faults"][0]["targets"]),
        "writes_gap_s": figures["longestWriteOutageSeconds"],
        "writes_failed": sum(figures[n] or 0 for n in ("failedRequests", "unknownWrites")),
        "application_gap_s": probed["longestOutageSeconds"],
        "requests_failed": probed["failures"],
        "whole_again_s": figures["wholeAgainAfterSeconds"],
        "last_error": result["reasons"],
    })  # fmt: skip
    return result


def _deploy(folder: str, application: str) -> None:
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": NAMESPACE}}
    kubectl(folder, "apply", "-f", "-", manifest=namespace)
    kubectl(folder, "-n", NAMESPACE, "apply", "-f", application)
    kubectl(folder, "-n", NAMESPACE, "rollout", "status", "deployment", "--timeout=180s")


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m campaigns.smoke", description=__doc__)
    parser.add_argument("folder", metavar="CLUSTER_DIRECTORY")
    parser.add_argument("application", metavar="APPLICATION.yaml")
    parser.add_argument("faults", metavar="FAULT", nargs="*")
    parser.add_argument(
        "--connections",
        choices=("Drop", "Close"),
        default="Drop",
        help="the setting of PowerOff; pods without a network namespace need Close",
    )
    options = parser.parse_intermixed_args()
    if unknown := [name for name in options.faults if name not in FAULTS]:
        sys.exit(f"no fault named {unknown[0]!r}; there are: {', '.join(FAULTS)}")
    _deploy(options.folder, options.application)
    passed = asyncio.run(run(options.folder, options.faults or [*FAULTS], options.connections))
    sys.exit(0 if passed else 1)


if __name__ == "__main__":
    main()
