"""The user names and groups of service accounts."""

from __future__ import annotations

PREFIX = "system:serviceaccount:"
ALL_GROUP = "system:serviceaccounts"


def username(namespace: str, name: str) -> str:
    return f"{PREFIX}{namespace}:{name}"


def groups(namespace: str) -> tuple[str, ...]:
    """Return the groups of every service account in a namespace."""
    return ALL_GROUP, f"{ALL_GROUP}:{namespace}"


def account(user: str) -> tuple[str, str]:
    """Return the namespace and name of a service account user, or ("", "")."""
    if not user.startswith(PREFIX):
        return "", ""
    namespace, _, name = user.removeprefix(PREFIX).partition(":")
    whole = namespace and name and ":" not in name
    return (namespace, name) if whole else ("", "")
