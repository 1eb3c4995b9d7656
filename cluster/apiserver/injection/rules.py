"""Rules that select the requests affected by an API fault and define the fault's effect."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Any

from cluster.apiserver.routing import Target

WRITES = frozenset({"create", "update", "patch", "delete", "deletecollection"})
VERBS = WRITES | {"get", "list", "watch"}
CAN_CONFLICT = frozenset({"update", "patch", "delete"})
ERROR, DELAY, LOST_ANSWER, STOP = "Error", "Delay", "LostAnswer", "Stop"
CUT_WATCHES, HOLD_WATCHES, SKIP_EVENTS, OLD_STATE = (
    "CutWatches", "HoldWatches", "SkipEvents", "OldState",
)  # fmt: skip
EFFECTS = (
    ERROR, DELAY, LOST_ANSWER, CUT_WATCHES, HOLD_WATCHES, SKIP_EVENTS, OLD_STATE, STOP,
)  # fmt: skip
HOLDING = frozenset({HOLD_WATCHES, SKIP_EVENTS, OLD_STATE})
REASONS = {
    401: "Unauthorized", 409: "Conflict", 429: "TooManyRequests", 500: "InternalError",
    503: "ServiceUnavailable",
}  # fmt: skip


@dataclass(frozen=True)
class Requests:
    """A request filter. Unset fields match everything, and strings are globs such as `system:*`.

    `resources` uses kubectl's names, such as "pods", "deployments.apps" or "pods/status".
    """

    user: str = "*"
    user_agent: str = "*"
    verbs: Sequence[str] = ()
    resources: Sequence[str] = ()
    namespace: str = "*"
    name: str = "*"

    def fit(self, user: str, user_agent: str, target: Target) -> bool:
        return (
            self.of_client(user, user_agent)
            and (not self.verbs or target.verb in self.verbs)
            and (not self.resources or resource_name(target) in self.resources)
            and fnmatchcase(target.namespace, self.namespace)
            and fnmatchcase(target.name, self.name)
        )

    def of_client(self, user: str, user_agent: str) -> bool:
        return fnmatchcase(user, self.user) and fnmatchcase(user_agent, self.user_agent)


def resource_name(target: Target) -> str:
    """Return a name such as `pods`, `deployments.apps` or `pods/status`."""
    name = f"{target.plural}.{target.group}" if target.group else target.plural
    return f"{name}/{target.subresource}" if target.subresource else name


@dataclass(frozen=True)
class Rule:
    """A fault rule, which applies `effect` to the fraction `share` of the selected requests.

    For stale reads, `revision` is the revision to serve, or 0 for the revision at which the fault
    began. For stopping a client, `number` is the last write that is executed, counted from 1.
    """

    effect: str
    requests: Requests = field(default_factory=Requests)
    share: float = 1.0
    code: int = 500
    retry_after_s: int = 0
    delay_s: float = 0.0
    revision: int = 0
    number: int = 1
    once: bool = False
    """Whether an error hits only one request, after `number` - 1 successful ones."""

    def concerns(self, verb: str) -> bool:
        """Return whether the effect applies to this verb, as it could on a real API server."""
        if self.effect == ERROR and self.code == 409:
            return verb in CAN_CONFLICT
        if self.effect == OLD_STATE:
            return verb == "list"
        return self.effect == DELAY or verb != "watch"


def read(settings: Mapping[str, Any]) -> Rule:
    """Parse a rule. Raises ValueError if it is invalid."""
    try:
        rule = Rule(**{**settings, "requests": Requests(**settings.get("requests", {}))})
    except TypeError as error:
        raise ValueError(f"settings of an API fault: {error}") from None
    if rule.effect not in EFFECTS:
        raise ValueError(f"no effect {rule.effect!r}; expected one of: {', '.join(EFFECTS)}")
    for name in ("verbs", "resources"):
        if isinstance(getattr(rule.requests, name), str):
            raise ValueError(f"requests.{name} must be a list of strings")
    if unknown := sorted({*rule.requests.verbs} - VERBS):
        raise ValueError(f"no verb {unknown[0]!r}; expected one of: {', '.join(sorted(VERBS))}")
    if rule.effect == ERROR and rule.code not in REASONS:
        codes = ", ".join(map(str, REASONS))
        raise ValueError(f"code {rule.code} cannot be injected; choose one of {codes}")
    return rule
