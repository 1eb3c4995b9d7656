"""Selects and runs the checks of a level and version."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass

from cluster.machinery.meta import Object
from cluster.machinery.podsecurity import baseline, restricted
from cluster.machinery.podsecurity.pod import Pod
from cluster.machinery.podsecurity.policy import Level


@dataclass(frozen=True)
class Check:
    """A Pod Security check and the Kubernetes versions to which it applies.

    It applies from minor version `since`. From minor version `replaced`, a stricter check of the
    restricted level supersedes it.
    """

    reason: str
    run: Callable[[Pod], str]
    since: int = 0
    replaced: int | None = None


BASELINE = (
    Check("forbidden AppArmor profile", baseline.app_armor),
    Check("non-default capabilities", baseline.capabilities, replaced=22),
    Check("host namespaces", baseline.host_namespaces),
    Check("hostPath volumes", baseline.host_paths, replaced=0),
    Check("hostPort", baseline.host_ports),
    Check("probe or lifecycle host", baseline.probe_hosts, since=34),
    Check("privileged", baseline.privileged),
    Check("procMount", baseline.proc_mount, replaced=35),
    Check("seLinuxOptions", baseline.selinux),
    Check("seccompProfile", baseline.seccomp, replaced=19),
    Check("forbidden sysctls", baseline.sysctls),
    Check("hostProcess", baseline.host_process),
)
RESTRICTED = (
    Check("procMount", baseline.proc_mount_anywhere, since=35),
    Check("allowPrivilegeEscalation != false", restricted.privilege_escalation, since=8),
    Check("unrestricted capabilities", restricted.capabilities, since=22),
    Check("restricted volume types", restricted.volumes),
    Check("runAsNonRoot != true", restricted.run_as_non_root),
    Check("runAsUser=0", restricted.run_as_user, since=23),
    Check("seccompProfile", restricted.seccomp, since=19),
)


def violations(metadata: Object, spec: Object, level: Level) -> str:
    """Return a pod's violations of a level as `reason (detail), ...`, or "" if there are none."""
    if level.name == "privileged":
        return ""
    pod = Pod(metadata, spec, level.version)
    found = []
    for check in _checks(level):
        detail = check.run(pod)
        if detail:
            found.append(f"{check.reason} ({detail})")
    return ", ".join(found)


def _checks(level: Level) -> list[Check]:
    asked = [check for check in BASELINE if level.version >= (1, check.since)]
    if level.name == "baseline":
        return asked
    kept = [c for c in asked if c.replaced is None or level.version < (1, c.replaced)]
    return [*kept, *(check for check in RESTRICTED if level.version >= (1, check.since))]
