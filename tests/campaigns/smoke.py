"""Kills each part of a cluster once, while clients write and an application serves requests.

Each kill is one experiment. A JSON line for each gives the longest gap between writes, the longest
outage of the application, and the recovery time. The exit code is 1 unless every experiment passed.
"""

from __future__ import annotations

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


async def run(folder: str, faults: Sequence[str]) -> bool:
    """Return whether all experiments passed."""
    service = ("-n", NAMESPACE, "get", "service", "guestbook", "-o=jsonpath={.spec.ports[0].port}")
    http = {"url": f"http://guestbook.{NAMESPACE}.svc:{kubectl(folder, *service)}/"}
    check = {"name": "guestbook", "http": http, "every": "50ms", "longestOutage": "2m"}
    results = [await _kill(folder, name, check) for name in faults]
    acknowledged, lost = (
        [result["figures"][key] for result in results]
        for key in ("acknowledgedWrites", "lostWrites")
    )
    print_line({
        "acknowledged_writes": sum(acknowledged), "lost": None if None in lost else sum(lost),
        "missing": [r for result in results for r in result["reasons"] if "are lost" in r],
    })  # fmt: skip
    return all(result["verdict"] == PASSED for result in results)


async def _kill(folder: str, name: str, check: Object) -> Result:
    fault = {**FAULTS[name], "after": "500ms", "for": "0s"}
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
    """usage: python -m campaigns.smoke CLUSTER_DIRECTORY APPLICATION.yaml [FAULT...]"""
    folder, application, *faults = sys.argv[1:]
    if unknown := [name for name in faults if name not in FAULTS]:
        sys.exit(f"no fault named {unknown[0]!r}; there are: {', '.join(FAULTS)}")
    _deploy(folder, application)
    sys.exit(0 if asyncio.run(run(folder, faults or [*FAULTS])) else 1)


if __name__ == "__main__":
    main()
