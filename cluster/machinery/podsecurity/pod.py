"""The view of a pod that the checks use, and helpers for their messages."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Any

from cluster.machinery.meta import Object


@dataclass(frozen=True)
class Pod:
    metadata: Mapping[str, Any]
    spec: Mapping[str, Any]
    version: tuple[int, int]

    @property
    def security(self) -> Mapping[str, Any]:
        return self.spec.get("securityContext") or {}

    @property
    def windows(self) -> bool:
        """Whether to skip the Linux-only checks. Since 1.25, they do not apply to Windows pods."""
        return self.version >= (1, 25) and (self.spec.get("os") or {}).get("name") == "windows"

    @property
    def own_users(self) -> bool:
        """Whether the pod has a user namespace. Since 1.35, such a pod may run as root."""
        return self.version >= (1, 35) and self.spec.get("hostUsers") is False

    def containers(self) -> Iterator[Object]:
        for part in ("initContainers", "containers", "ephemeralContainers"):
            yield from self.spec.get(part) or ()

    def those(self, wrong: Callable[[Mapping[str, Any]], bool]) -> list[str]:
        """Return the names of the containers for which `wrong(securityContext)` is true."""
        return [c["name"] for c in self.containers() if wrong(c.get("securityContext") or {})]


def quoted(names: Iterable[object]) -> str:
    return ", ".join(f'"{name}"' for name in names)


def plural(word: str, names: list[str]) -> str:
    """Format a noun with quoted names, such as `container "a"` or `containers "a", "b"`."""
    return f"{word}{'s' if len(names) > 1 else ''} {quoted(names)}"


def sentences(pod_too: bool, names: list[str], rest: str) -> str:
    """Format a violation as `pod and container "a"` followed by `rest`.

    Returns "" if neither the pod nor any container is affected.
    """
    who = ["pod"] if pod_too else []
    if names:
        who.append(plural("container", names))
    return f"{' and '.join(who)} {rest}" if who else ""
