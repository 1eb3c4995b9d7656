"""Builds authentication and authorization from a server's settings."""

from __future__ import annotations

import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from actors.followed_file import FollowedFile
from actors.seams import Seams
from cluster.apiserver.admission.node_restriction import NodeRestriction
from cluster.apiserver.audit import policy
from cluster.apiserver.audit.backends import Backends
from cluster.apiserver.audit.recorder import Auditor
from cluster.apiserver.authn.bearer import BearerAuthenticator, TokenChain
from cluster.apiserver.authn.bootstrap_tokens import BootstrapTokens
from cluster.apiserver.authn.chain import AuthenticatorChain
from cluster.apiserver.authn.configuration import AuthenticationState
from cluster.apiserver.authn.impersonation import Impersonation
from cluster.apiserver.authn.request_header import FrontProxyAuthenticator
from cluster.apiserver.authn.service_accounts import Issuer, ServiceAccountTokens
from cluster.apiserver.authn.signers import OwnKeys, Signer
from cluster.apiserver.authn.static_tokens import StaticTokens
from cluster.apiserver.authn.user import Authenticator, TokenAuthenticator
from cluster.apiserver.authn.webhook import WebhookTokens
from cluster.apiserver.authn.x509 import CertificateAuthenticator, Name, subjects_of
from cluster.apiserver.authz import configuration as authorization
from cluster.apiserver.authz import rbac
from cluster.apiserver.authz.abac import AbacAuthorizer
from cluster.apiserver.authz.attributes import Authorizer
from cluster.apiserver.authz.chain import (
    CONSTANT_MODES,
    AlwaysAllowedPaths,
    AuthorizerChain,
    Superusers,
)
from cluster.apiserver.authz.configuration import Own
from cluster.apiserver.authz.escalation import EscalationCheck
from cluster.apiserver.authz.metrics import AuthorizationMetrics, CountingAuthorizer
from cluster.apiserver.authz.node import NodeAuthorizer
from cluster.apiserver.authz.node_graph import NodeGraph
from cluster.apiserver.authz.webhook import WebhookAuthorizer
from cluster.apiserver.egress import Egress
from cluster.apiserver.fairness import bootstrap as fair_objects
from cluster.apiserver.fairness.dispatcher import Fairness
from cluster.apiserver.handlers.reviews import Reviews
from cluster.apiserver.legacy_tokens import LegacyTokenUse
from cluster.apiserver.lookup import Lookup
from cluster.apiserver.served_resource import ServedResource
from cluster.apiserver.settings import ApiServerSettings
from cluster.machinery import jwt
from cluster.storage.feed import Feed

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Security:
    """The server's authenticators and authorizers."""

    authenticator: AuthenticatorChain
    certificates: CertificateAuthenticator
    authorizer: Authorizer
    impersonation: Impersonation
    issuer: Issuer
    lookup: Lookup
    reviews: Reviews
    escalation: EscalationCheck
    node_restriction: NodeRestriction
    auditor: Auditor | None
    fairness: Fairness
    issuers: AuthenticationState
    files: Sequence[FollowedFile]
    legacy_tokens: LegacyTokenUse
    front_proxy: FrontProxyAuthenticator | None
    authorization_metrics: AuthorizationMetrics
    response_headers: Mapping[str, str]

    def trust_front_proxy(self, subjects: frozenset[Name]) -> None:
        """Replace the front proxy's CAs. A former CA's certificates never become users."""
        self.certificates.not_from |= subjects
        if self.front_proxy is not None:
            self.front_proxy.issuers = subjects


def compose(
    egress: Egress, settings: ApiServerSettings, served: Mapping[str, ServedResource], feed: Feed
) -> Security:
    """Build the authenticators and authorizers. Raises OSError or ValueError on bad settings."""
    seams, lookup = egress.control_plane, Lookup(served)
    issuer = _issuer(seams, settings.service_account or {})
    configured = AuthenticationState(egress, settings, issuer.url)
    uses = LegacyTokenUse(seams, served)
    tokens = TokenChain(_tokens(seams, settings, issuer, lookup, configured, uses))
    caches = [served[f"{rbac.GROUP}/v1/{plural}"].registry.cache for plural in rbac.KINDS]
    by_role = rbac.RbacAuthorizer(rbac.index(caches))
    graph = NodeGraph(served["v1/pods"].registry.cache)
    own: Own = {"Node": NodeAuthorizer(graph, lookup, feed.fresh), "RBAC": by_role}
    chain = AuthorizerChain(())
    files = [*_authorizers(seams, settings, own, chain), *_followed(seams, settings, configured)]
    wall = seams.clock.wall
    front = FrontProxyAuthenticator(settings.request_header) if settings.request_header else None
    certificates = CertificateAuthenticator(wall)
    certificates.not_from = front_proxy_cas(settings)
    directives = "; ".join(settings.strict_transport_security)
    bearer = BearerAuthenticator(tokens, issuer.audiences)
    known: list[Authenticator] = [certificates, bearer]
    if front is not None:
        known.insert(0, front)
    return Security(
        AuthenticatorChain(known, lambda path: configured.anonymous.may_ask(path)),
        certificates,
        chain,
        Impersonation(chain),
        issuer,
        lookup,
        Reviews(tokens, issuer.audiences, chain, by_role, wall),
        EscalationCheck(by_role, chain, lookup),
        NodeRestriction(lookup, chain),
        _auditor(seams, settings.audit or {}),
        _fairness(seams, settings, served),
        configured,
        files,
        uses,
        front,
        chain.metrics,
        {"Strict-Transport-Security": directives} if directives else {},
    )


def check(seams: Seams, settings: ApiServerSettings, issuer: str) -> None:
    """Load the files that the settings name, without a store. Raises OSError or ValueError."""
    AuthenticationState(
        Egress(seams, settings.egress_selector_config, has_tracing=bool(settings.tracing_config)),
        settings,
        issuer,
    )
    if settings.token_file:
        StaticTokens(settings.token_file)
    if settings.token_webhook:
        WebhookTokens(seams, settings.token_webhook)
    _authorizers(seams, settings, {"Node": Superusers(), "RBAC": Superusers()}, AuthorizerChain(()))
    if webhook := (settings.audit or {}).get("webhook"):
        Backends(seams, {"webhook": webhook})


def _with_fixed(authorizers: Sequence[CountingAuthorizer]) -> list[Authorizer]:
    """Add the fixed authorizers. With RBAC, probes must work before the roles exist."""
    probes = [AlwaysAllowedPaths()] if any(each.type == "RBAC" for each in authorizers) else []
    return [Superusers(), *authorizers, *probes]


def _authorizers(
    seams: Seams, settings: ApiServerSettings, own: Own, chain: AuthorizerChain
) -> list[FollowedFile]:
    """Add the authorizers from the settings or a configuration file to the chain.

    Returns the configuration file to watch for changes, if there is one.
    """
    path, webhook = settings.authorization_config, settings.authorization_webhook
    if not path:
        abac = settings.authorization_policy_file
        more: dict[str, Authorizer] = {"ABAC": AbacAuthorizer(abac)} if abac else {}
        more |= {"Webhook": WebhookAuthorizer(seams, webhook, chain.metrics)} if webhook else {}
        known: dict[str, Authorizer] = {**own, **more, **CONSTANT_MODES}
        modes = settings.authorization_modes or [*own, *more]
        if unknown := [mode for mode in modes if mode not in known]:
            text = f"authorization mode {unknown[0]} is not available"
            raise ValueError(f"{text}; use {', '.join(known)}, or ABAC or Webhook with its file")
        counted = [CountingAuthorizer(known[m], m.lower(), m, chain.metrics) for m in modes]
        chain.replace(_with_fixed(counted))
        return []
    if webhook or settings.authorization_policy_file:
        other = "authorization_webhook" if webhook else "authorization_policy_file"
        text = f"authorization_config and {other} are mutually exclusive"
        raise ValueError(text)
    parse = partial(authorization.parse, path=path, seams=seams, own=own, metrics=chain.metrics)
    first = parse(Path(path).read_bytes())
    chain.replace(_with_fixed(first))

    async def reload(text: bytes) -> None:
        authorizers = parse(text)
        authorization.check_reload(first, authorizers)
        chain.replace(_with_fixed(authorizers))

    interval_s = settings.config_reload_s
    return [FollowedFile(path, seams.clock, reload, interval_s, "authorization")]


def _followed(
    seams: Seams, settings: ApiServerSettings, configured: AuthenticationState
) -> list[FollowedFile]:
    if not configured.path:
        return []
    interval_s = settings.config_reload_s
    return [
        FollowedFile(configured.path, seams.clock, configured.use, interval_s, "authentication")
    ]


def _fairness(
    seams: Seams, settings: ApiServerSettings, served: Mapping[str, ServedResource]
) -> Fairness:
    flow_schemas, levels = (
        served[f"{fair_objects.API_VERSION}/{plural}"].registry.cache
        for plural in ("flowschemas", "prioritylevelconfigurations")
    )
    return Fairness(flow_schemas, levels, seams.clock, settings.max_requests_inflight)


def _auditor(seams: Seams, config: Mapping[str, Any]) -> Auditor | None:
    if not config.get("policy"):
        return None
    return Auditor(policy.load(config["policy"]), Backends(seams, config), seams)


def _issuer(seams: Seams, config: Mapping[str, Any]) -> Issuer:
    return Issuer(seams, config, _signer(seams, config))


def _signer(seams: Seams, config: Mapping[str, Any]) -> Signer:
    if config.get("signing_endpoint"):
        if config.get("key") or config.get("keys"):
            text = "signing_endpoint and key are mutually exclusive"
            raise ValueError(f"service_account: {text}: the external signer provides the keys")
        from cluster.apiserver.authn.external_signer import ExternalSigner

        return ExternalSigner(str(config["signing_endpoint"]), seams)
    if not config.get("key"):
        log.warning("no service account key is set; tokens are invalid after a restart")
        return OwnKeys(jwt.new_signing_key(), config.get("keys") or ())
    with open(config["key"], "rb") as file:
        return OwnKeys(file.read(), config.get("keys") or ())


def _tokens(
    seams: Seams,
    settings: ApiServerSettings,
    issuer: Issuer,
    lookup: Lookup,
    configured: AuthenticationState,
    uses: LegacyTokenUse,
) -> list[TokenAuthenticator]:
    found: list[TokenAuthenticator] = []
    if settings.token_file:
        found.append(StaticTokens(settings.token_file))
    found.append(ServiceAccountTokens(issuer, lookup, seams, uses.note))
    found.append(BootstrapTokens(lookup, seams.clock))
    found.append(configured)
    if settings.token_webhook:
        found.append(WebhookTokens(seams, settings.token_webhook))
    return found


def front_proxy_cas(settings: ApiServerSettings) -> frozenset[Name]:
    """Read the subjects of the front proxy's CAs. Raises OSError or ValueError."""
    if not settings.request_header:
        return frozenset()
    subjects = subjects_of(settings.request_header["ca"])
    if subjects & subjects_of(settings.tls["ca"]):
        raise ValueError("the front proxy CA and the client CA need different subjects")
    return subjects
