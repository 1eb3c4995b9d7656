"""Finds out what systemd-logind does to a cluster when its user logs out."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Mapping
from pathlib import Path

_TIMEOUT_S = 20.0
_SYSTEM_UID_MAX = 999


def probe(*, has_namespaces: bool) -> str:
    """Return what a logout would do to this process's cluster, or "". This call blocks."""
    try:
        cgroups = Path("/proc/self/cgroup").read_text("utf-8", "replace")
    except OSError:
        return ""
    # The cgroup names the real user also in a user namespace.
    login = re.search(r"/user\.slice/user-(\d+)\.slice/(user@|session-)", cgroups)
    if login is None or int(login[1]) <= _SYSTEM_UID_MAX:
        return ""
    properties = _show_user() | _show_user(login[1])
    return effect(properties, is_in_session=login[2] == "session-", has_namespaces=has_namespaces)


def effect(properties: Mapping[str, str], *, is_in_session: bool, has_namespaces: bool) -> str:
    """Decide from the properties of logind and of the user, as logind.conf(5) describes."""
    if "Linger" not in properties:
        return "a logout may stop the cluster (loginctl does not respond)"
    if is_in_session and _kills_sessions(properties):
        return "the cluster stops when this login session closes (KillUserProcesses=yes)"
    if properties["Linger"] == "yes":
        return ""
    if not is_in_session:
        return "the cluster stops with the user's service manager, after the last logout"
    if not has_namespaces and properties.get("RemoveIPC") != "no":
        return "pods lose /dev/shm and their semaphores after the last logout (RemoveIPC=yes)"
    return ""


def _kills_sessions(properties: Mapping[str, str]) -> bool:
    name = properties.get("Name")
    if name in properties.get("KillExcludeUsers", "").split():
        return False
    if only := properties.get("KillOnlyUsers", "").split():
        return name in only
    return properties.get("KillUserProcesses") == "yes"


def _show_user(*uid: str) -> dict[str, str]:
    """Return a user's properties, or without a user those of logind."""
    command = ["loginctl", "show-user", *uid]
    try:
        result = subprocess.run(command, capture_output=True, text=True, timeout=_TIMEOUT_S)
    except (OSError, subprocess.TimeoutExpired):
        return {}
    return dict(line.partition("=")[::2] for line in result.stdout.splitlines())
