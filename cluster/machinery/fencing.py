"""The HTTP header that identifies a leader's term, so that servers can reject stale writes."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any
from urllib.parse import quote, unquote

HEADER = "Raykube-Fence"
"""The value is `NAMESPACE/NAME/TRANSITIONS/HOLDER` of a Lease, with the holder URL-encoded."""


@dataclass(frozen=True, slots=True)
class Fence:
    """Identifies one leadership term of a Lease. Each term has a distinct fence."""

    namespace: str
    name: str
    transitions: int
    holder: str

    @classmethod
    def of(cls, lease: Mapping[str, Any]) -> Fence | None:
        """Return the Lease's current term, or None if it has no holder or no transition count."""
        spec, metadata = lease.get("spec") or {}, lease["metadata"]
        holder, transitions = spec.get("holderIdentity"), spec.get("leaseTransitions")
        if not holder or transitions is None:
            return None
        return cls(metadata.get("namespace", ""), metadata["name"], int(transitions), str(holder))

    def __str__(self) -> str:
        holder = quote(self.holder, safe="")
        return f"{self.namespace}/{self.name}/{self.transitions}/{holder}"

    @classmethod
    def parse(cls, text: str) -> Fence:
        """Parse the header value. Raises ValueError."""
        namespace, name, transitions, holder = text.split("/")
        if not (namespace and name and transitions.isdecimal() and holder):
            raise ValueError(f"not a fence: {text!r}")
        return cls(namespace, name, int(transitions), unquote(holder))
