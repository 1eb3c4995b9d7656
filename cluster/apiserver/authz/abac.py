"""The ABAC authorizer, whose policy file has one JSON object per line."""

from __future__ import annotations

import json
from pathlib import Path

from cluster.apiserver.authz.attributes import ALLOW, NO_OPINION, Attributes, Decision
from cluster.machinery import config_files
from cluster.machinery.meta import Object

API_VERSION = "abac.authorization.kubernetes.io/v1beta1"
AUTHENTICATED = "system:authenticated"
_FIELDS = {
    **config_files.strings("user", "group", "apiGroup", "resource", "namespace", "nonResourcePath"),
    "readonly": bool,
}


class AbacAuthorizer:
    def __init__(self, path: str) -> None:
        """Read a policy file. Raises OSError or ValueError."""
        self._policies: list[Object] = []
        lines = config_files.text(Path(path).read_bytes(), path).splitlines()
        for number, line in enumerate(map(str.strip, lines), 1):
            try:
                if line and not line.startswith("#"):
                    self._policies.append(_parse(line))
            except json.JSONDecodeError as error:
                text = f"{error.msg}; write one JSON object per line"
                raise ValueError(f"{path}:{number}: {text}") from None
            except ValueError as error:
                raise ValueError(f"{path}:{number}: {error}") from None

    async def decide(self, asked: Attributes) -> Decision:
        if any(_allows(policy, asked) for policy in self._policies):
            return Decision(ALLOW)
        return Decision(NO_OPINION, "No policy matched.")


def _parse(line: str) -> Object:
    if not isinstance(document := json.loads(line), dict):
        raise ValueError("expected a JSON object")
    is_versioned = "apiVersion" in document
    if is_versioned:
        config_files.check_kind(document, "Policy", [API_VERSION])
    policy: Object = document.get("spec") or {} if is_versioned else document
    config_files.check(policy, _FIELDS, closed=True)  # A misspelt field could widen the policy.
    if not is_versioned:  # In the original format, a missing field matches everything.
        defaults = dict.fromkeys(("apiGroup", "resource", "namespace"), "*")
        if not (policy.get("resource") or policy.get("namespace")):
            defaults["nonResourcePath"] = "*"
        if not (policy.get("user") or policy.get("group")):
            defaults["user"] = "*"
        policy = defaults | {key: value for key, value in policy.items() if value}
    if "*" in (policy.get("user"), policy.get("group")):
        policy |= {"user": "", "group": AUTHENTICATED}
    return policy


def _allows(policy: Object, asked: Attributes) -> bool:
    user, group = policy.get("user"), policy.get("group")
    is_subject = (not user or user == asked.user.name) and (not group or group in asked.user.groups)
    is_read = asked.verb in ("get", "list", "watch")
    if not ((user or group) and is_subject) or (policy.get("readonly") and not is_read):
        return False
    if not asked.is_resource:
        path: str = policy.get("nonResourcePath") or ""
        return asked.path.startswith(path.rstrip("*")) if path.endswith("*") else asked.path == path
    values = {"namespace": asked.namespace, "resource": asked.resource, "apiGroup": asked.group}
    return all((policy.get(key) or "") in ("*", value) for key, value in values.items())
