"""The features that some of Kubernetes' tests use without checking for them.

Run as a program, this module prints a line for each group of tests that cannot run here: a
regular expression for the tests' names, a tab, and the reason.
"""

from __future__ import annotations

import capabilities
from capabilities.catalogue import CAPABILITIES

NEEDS = {
    "nfs-kernel": r"\[Driver: nfs3?\]|PersistentVolumes NFS",
    # These tests check a restarted container's OOM score, which is negative in a Guaranteed pod.
    "negative-oom-scores": r"guaranteed qos - 1 container with resize policy (cpu|mem)",
    "dummy-interfaces": r"PrivilegedPod .*should enable privileged commands",
}
"""The patterns by capability. Go and Python must both understand them."""
NOT_APPLICABLE = {
    # If raykube exported these counters as constant zeros, the test would pass but check nothing.
    "should enable checking invariant metrics": (
        "it checks kube-apiserver's counters for its declarative validation, which raykube lacks"
    ),
}
"""The reasons by pattern."""


def main() -> None:
    for name, pattern in NEEDS.items():
        if missing := capabilities.first_missing(name):
            print(f"{pattern}\tthe host lacks {missing}: {CAPABILITIES[missing].remedy}")
    for pattern, reason in NOT_APPLICABLE.items():
        print(f"{pattern}\t{reason}")


if __name__ == "__main__":
    main()
