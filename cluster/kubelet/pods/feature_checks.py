"""Checks whether this host and its runtime support the features that a pod requests."""

from __future__ import annotations

from collections.abc import Sequence

from cluster.kubelet.pods import sysctls
from cluster.machinery.meta import Object

Refusal = tuple[str, str]

_APP_ARMOR = "/sys/module/apparmor/parameters/enabled"


def has_app_armor(path: str = _APP_ARMOR) -> bool:
    """Whether the kernel enforces AppArmor profiles."""
    try:
        with open(path, encoding="utf-8") as file:
            return file.read().startswith("Y")
    except OSError:
        return False


def refusal(
    pod: Object,
    *,
    strict_groups: bool,
    app_armor: bool,
    unsafe_sysctls: Sequence[str] | None = None,
) -> Refusal | None:
    """Return upstream's (reason, message), or None. For `unsafe_sysctls`, see `sysctls`."""
    spec = pod["spec"]
    shared = spec.get("securityContext") or {}
    if ((spec.get("os") or {}).get("name") or "linux") != "linux":
        text = "Failed to admit pod as the OS field doesn't match node OS"
        return "PodOSNotSupported", text
    if shared.get("supplementalGroupsPolicy") == "Strict" and not strict_groups:
        text = "SupplementalGroupsPolicy=Strict is not supported in this node"
        return "SupplementalGroupsPolicyNotSupported", text
    if forbidden := sysctls.forbidden(pod, unsafe_sysctls):
        return "SysctlForbidden", forbidden
    if _has_own_profile(spec) and not app_armor:
        return "AppArmor", "Cannot enforce AppArmor: AppArmor is not enabled on the host"
    return None


def _has_own_profile(spec: Object) -> bool:
    """Whether the pod uses a Localhost profile. RuntimeDefault works without AppArmor."""
    containers = [*(spec.get("initContainers") or ()), *(spec.get("containers") or ())]
    contexts = ((holder.get("securityContext") or {}) for holder in (spec, *containers))
    return any((c.get("appArmorProfile") or {}).get("type") == "Localhost" for c in contexts)
