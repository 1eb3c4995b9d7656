"""The impersonation modes, and the permissions that each mode requires.

The four constrained modes need one permission for the identity, `impersonate:MODE`, and one for the
action, `impersonate-on:MODE:VERB`. The unconstrained `impersonate` permission allows any action.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

from cluster.apiserver.authn.account_users import account
from cluster.apiserver.authn.account_users import groups as account_groups
from cluster.apiserver.authn.user import (
    AUTHENTICATED_GROUP,
    UNAUTHENTICATED_GROUP,
    User,
    authenticated,
)
from cluster.apiserver.authz.attributes import Attributes, refusal
from cluster.machinery.validators import domains, formats
from cluster.machinery.validators.field import ErrorList

NODE = "system:node:"
NODES, MASTERS = "system:nodes", "system:masters"
AUTHENTICATION_GROUP = "authentication.k8s.io"
OWN_NODE = "authentication.kubernetes.io/node-name"
KEYS = "authentication.kubernetes.io/associated-node-keys"
MANY = 4
"""With this many groups or extra values, a single `*` check is tried first."""


class Mode(NamedTuple):
    """An impersonation mode. `suits(wanted, user)` returns whether the mode applies."""

    name: str
    suits: Callable[[User, User], bool]

    @property
    def verb(self) -> str:
        return f"impersonate:{self.name}" if self.name else "impersonate"


class RequiredPermissions(NamedTuple):
    """A permission requirement, satisfied by all permissions in `each` or by `whole` alone."""

    each: tuple[Attributes, ...]
    whole: Attributes | None = None


def _is_own_node(wanted: User, user: User) -> bool:
    """Whether `wanted` is the node on which the requesting pod runs."""
    names = dict(user.extra).get(OWN_NODE) or ()
    return _is_node(wanted, user) and bool(account(user.name)[0]) and names == (_node(wanted.name),)


def _is_node(wanted: User, _: User) -> bool:
    return _is_name_only(wanted) and bool(_node(wanted.name))


def _is_account(wanted: User, _: User) -> bool:
    return _is_name_only(wanted) and bool(account(wanted.name)[0])


def _is_other(wanted: User, _: User) -> bool:
    return not _node(wanted.name) and not account(wanted.name)[0]


MODES = (
    Mode("associated-node", _is_own_node),
    Mode("arbitrary-node", _is_node),
    Mode("serviceaccount", _is_account),
    Mode("user-info", _is_other),
    Mode("", lambda wanted, user: True),
)


def needed(mode: Mode, asked: Attributes, wanted: User) -> Iterator[RequiredPermissions]:
    """Yield the permissions needed to make the request `asked` as the user `wanted`.

    Raises ApiError if the impersonation is never allowed.
    """
    user = asked.user
    if mode.name == "associated-node":
        keys = tuple(sorted(key for key, _ in user.extra))
        user = user._replace(extra=((KEYS, keys),))
    if mode.name:
        on = f"impersonate-on:{mode.name}:{asked.verb}"
        yield RequiredPermissions((asked._replace(user=user, verb=on),))
    group = AUTHENTICATION_GROUP if mode.name else ""
    may = Attributes(user, mode.verb, group=group, version="v1")
    yield RequiredPermissions((_name(mode, may, wanted.name),))
    if wanted.uid:
        uids = may._replace(group=AUTHENTICATION_GROUP, resource="uids")
        yield RequiredPermissions((uids._replace(name=wanted.uid),))
    yield _groups(mode, may._replace(resource="groups"), wanted)
    yield _extra(mode, may._replace(group=AUTHENTICATION_GROUP, resource="userextras"), wanted)


def _name(mode: Mode, may: Attributes, name: str) -> Attributes:
    namespace, of_account = account(name)
    if namespace:
        return may._replace(resource="serviceaccounts", namespace=namespace, name=of_account)
    if mode.name and _node(name):
        own = mode.name == "associated-node"
        return may._replace(resource="nodes", name="*" if own else _node(name))
    return may._replace(resource="users", name=name)


def _groups(mode: Mode, may: Attributes, wanted: User) -> RequiredPermissions:
    for group in ("", MASTERS) if mode.name else ():
        if group in wanted.groups:
            what = f"the {group} group" if group else "the empty string group"
            raise refusal(may._replace(name=group), f"impersonating {what} is not allowed")
    each = tuple(may._replace(name=group) for group in wanted.groups)
    whole = may._replace(name="*") if mode.name and len(each) >= MANY else None
    return RequiredPermissions(each, whole)


def _extra(mode: Mode, may: Attributes, wanted: User) -> RequiredPermissions:
    if mode.name and (text := _why_no_extra(wanted)):
        raise refusal(may, text)
    each = tuple(
        may._replace(subresource=key, name=value)
        for key, values in wanted.extra
        for value in values
    )
    whole = may._replace(subresource="*", name="*") if mode.name and len(each) >= MANY else None
    return RequiredPermissions(each, whole)


def _why_no_extra(wanted: User) -> str:
    """Return an error message if the impersonated user's extra fields are invalid, or else ""."""
    for key, values in wanted.extra:
        errors = ErrorList()
        domains.prefixed_path(key, "key", errors)
        if errors:
            return f"impersonating an invalid key in extra is not allowed: {errors[0].message}"
        if key != key.lower():
            return f'impersonating a non-lowercase key in extra is not allowed: "{key}"'
        if "" in values:
            return "impersonating the empty string value in extra is not allowed"
    return ""


def completed(mode: Mode, wanted: User) -> User:
    """Add the implicit groups of users, nodes and service accounts."""
    groups = list(wanted.groups)
    namespace, _ = account(wanted.name)
    if namespace and not groups:
        groups = [*account_groups(namespace)]
    if mode.name and _node(wanted.name):
        groups = [NODES]
    if wanted.anonymous and UNAUTHENTICATED_GROUP not in groups:
        groups.append(UNAUTHENTICATED_GROUP)
    known = AUTHENTICATED_GROUP in groups or UNAUTHENTICATED_GROUP in groups
    user = wanted._replace(groups=tuple(groups))
    return user if known else authenticated(user)


def _node(name: str) -> str:
    """Extract the node name from a `system:node:NAME` user name. Returns "" for other users."""
    node = name.removeprefix(NODE)
    return "" if node == name or formats.subdomain(node) else node


def _is_name_only(wanted: User) -> bool:
    return not (wanted.uid or wanted.groups or wanted.extra)
