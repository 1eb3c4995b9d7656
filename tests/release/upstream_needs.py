"""The host features that some of Kubernetes' tests use without checking for them.

Run as a program, this module prints a line for each group of tests that this host cannot run: a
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


def main() -> None:
    for name, pattern in NEEDS.items():
        if missing := capabilities.first_missing(name):
            print(f"{pattern}\tthe host lacks {missing}: {CAPABILITIES[missing].remedy}")


if __name__ == "__main__":
    main()
