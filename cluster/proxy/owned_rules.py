"""A node's rules grouped by owner, so that an update costs only that owner's rules. Pure."""

from __future__ import annotations

from collections.abc import Mapping

from cluster.proxy.rules import Frontend, Rule, merge


class OwnedRules:
    def __init__(self) -> None:
        self._of: dict[str, dict[Frontend, Rule]] = {}

    def replace(self, owner: str, rules: Mapping[Frontend, Rule]) -> None:
        """Set an owner's rules. Unchanged rules keep their identity, which the proxier checks."""
        before = self._of.get(owner, {})
        kept = {f: before[f] if before.get(f) == rule else rule for f, rule in rules.items()}
        if kept:
            self._of[owner] = kept
        else:
            self._of.pop(owner, None)

    def all(self) -> tuple[dict[Frontend, Rule], list[tuple[Frontend, Rule]]]:
        """Return the rules that apply, and the rules that lose their frontend to another owner."""
        return merge(self._of.values())
