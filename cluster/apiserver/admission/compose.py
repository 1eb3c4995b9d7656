"""Builds a server's admission chain in upstream's order (AllOrderedPlugins)."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass, field

from actors.seams import Seams
from cluster.apiserver.admission import (
    certificates,
    claim_status,
    classes,
    device_admins,
    optional_plugins,
    owner_references,
    plugins,
    policies,
    ray_loans,
    registrations,
)
from cluster.apiserver.admission.chain import About, Chain, Plugin
from cluster.apiserver.admission.event_limits import EventLimits
from cluster.apiserver.admission.host_warnings import plugin as host_warnings
from cluster.apiserver.admission.image_policy import ImagePolicy
from cluster.apiserver.admission.limit_ranger import LimitRanger
from cluster.apiserver.admission.mutating_policies import MutatingPolicies
from cluster.apiserver.admission.namespace_tolerations import NamespaceTolerations
from cluster.apiserver.admission.namespaces import Namespaces
from cluster.apiserver.admission.node_selectors import NodeSelectors
from cluster.apiserver.admission.pod_security import PodSecurity
from cluster.apiserver.admission.pod_security_metrics import PodSecurityMetrics
from cluster.apiserver.admission.pods_on_nodes import PodsOnNodes
from cluster.apiserver.admission.selection import Selection
from cluster.apiserver.admission.validating_policies import ValidatingPolicies
from cluster.apiserver.admission.versions import Versions
from cluster.apiserver.admission.webhooks import MutatingWebhooks, Parts, ValidatingWebhooks
from cluster.apiserver.authz import rbac
from cluster.apiserver.catalogue import Catalogue
from cluster.apiserver.security import Security
from cluster.apiserver.webhook_identities import WebhookIdentities
from cluster.apiserver.webhooks import WebhookClient
from cluster.machinery import apply, keys, kinds
from cluster.machinery.kinds import Kind
from cluster.machinery.meta import Object
from cluster.machinery.resources import Resource
from cluster.storage.cache import ResourceCache

REGISTRATION = "admissionregistration.k8s.io/v1"
CLAIMS = "persistentvolumeclaims"


@dataclass(frozen=True)
class AdmissionDependencies:
    """The API server components that admission plugins may use."""

    seams: Seams
    catalogue: Catalogue
    security: Security
    webhooks: Callable[[WebhookIdentities], WebhookClient]
    """Creates a webhook client that is closed with the server."""
    pod_security: PodSecurityMetrics = field(default_factory=PodSecurityMetrics)

    def cache(self, key: str) -> ResourceCache:
        """Return the watch cache of a built-in resource."""
        return self.catalogue.served[key].registry.cache

    def list(self, key: str, namespace: str = "") -> Sequence[Object]:
        """List a built-in resource from the cache, optionally in one namespace."""
        cache = self.cache(key)
        if not len(cache):
            return ()
        prefix = keys.prefix(cache.resource, namespace)
        return [entry.decode() for entry in cache.entries(prefix)]

    def finder(self, key: str) -> Callable[[str], Awaitable[Object | None]]:
        """Return a function that finds a cluster-scoped object by name."""
        return lambda name: self.security.lookup.find(key, "", name)

    async def find_namespace(self, name: str) -> Object | None:
        return await self.security.lookup.find("v1/namespaces", "", name)

    async def find_labels(self, namespace: str) -> Mapping[str, str]:
        """Return a namespace's labels. The result is empty if the namespace does not exist."""
        cache = self.cache("v1/namespaces")
        entry = cache.get(keys.key(cache.resource, "", namespace))
        if entry is not None:
            return entry.labels
        found = await self.find_namespace(namespace)
        return ((found or {}).get("metadata") or {}).get("labels") or {}

    def node_labels(self, name: str) -> Mapping[str, str]:
        """Return a node's labels from the cache. The result is empty if the node is not cached."""
        cache = self.cache("v1/nodes")
        entry = cache.get(keys.key(cache.resource, "", name))
        return {} if entry is None else entry.labels

    @property
    def versions(self) -> Versions:
        """The converter that presents a write to webhooks and policies in another API version."""
        return Versions(self.catalogue, self.find_namespace)

    def served(self, resource: Resource) -> tuple[Kind | None, apply.Versions]:
        """Return a resource's validation rules and its merge schema."""
        served = self.catalogue.served.get(f"{resource.api_version}/{resource.plural}")
        return self.find_form(resource), apply.BUILTIN if served is None else served.versions

    def find_kind(self, api_version: str, kind: str) -> Resource | None:
        """Return the served resource with this apiVersion and kind, or None."""
        found = (r for r in self.catalogue.resources if r.api_version == api_version)
        return next((r for r in found if r.kind == kind), None)

    def find_form(self, resource: Resource) -> Kind | None:
        """Return a resource's validation rules, or None if it is no longer served."""
        served = self.catalogue.served.get(f"{resource.api_version}/{resource.plural}")
        form = None if served is None else served.form
        return form or kinds.built_in(resource.api_version, resource.kind)


_RUNTIMES = "node.k8s.io/v1/runtimeclasses"
Named = tuple[str, Plugin]
"""A plugin without a name is a rule of its resource and cannot be disabled."""


def chain(
    dependencies: AdmissionDependencies, usual: Mapping[str, Plugin], selection: Selection
) -> Chain:
    """Build the admission chain.

    `usual` contains the simple built-in plugins, and `selection` specifies which plugins are
    enabled.
    """
    limits = LimitRanger(lambda namespace: dependencies.list("v1/limitranges", namespace))
    on_nodes = PodsOnNodes(dependencies.finder("v1/nodes"), dependencies.node_labels)
    selectors = NodeSelectors(dependencies.find_namespace, selection.of("PodNodeSelector"))
    tolerations = NamespaceTolerations(
        dependencies.find_namespace, selection.of("PodTolerationRestriction")
    )
    namespaces = Namespaces(
        dependencies.find_namespace, dependencies.catalogue.served["v1/namespaces"].registry.create
    )
    mutating: list[Named] = [
        ("NamespaceAutoProvision", namespaces.provide),
        ("LimitRanger", About(limits.default, "pods")),
        *usual.items(),
        ("AlwaysPullImages", optional_plugins.always_pull_images),
        ("PodNodeSelector", selectors.set),
        ("PodTolerationRestriction", tolerations.add),
        ("ExtendedResourceToleration", optional_plugins.extended_resource_toleration),
        *_classes(dependencies),
        ("PodTopologyLabels", About(on_nodes.copy_topology, "pods")),
        ("", About(plugins.record_requester, certificates.PLURAL)),
        (
            "MutatingAdmissionPolicy",
            MutatingPolicies(_policy_parts(dependencies, "mutating"), dependencies.served),
        ),
        (
            "MutatingAdmissionWebhook",
            MutatingWebhooks(
                dependencies.cache(f"{REGISTRATION}/mutatingwebhookconfigurations"),
                _parts(dependencies, selection, "MutatingAdmissionWebhook"),
            ),
        ),
    ]
    validating: list[Named] = [
        ("NamespaceExists", namespaces.require),
        ("LimitRanger", About(limits.check, "pods", CLAIMS)),
        ("PodSecurity", _pod_security(dependencies, selection)),
        ("PodNodeSelector", selectors.check),
        ("PodTolerationRestriction", tolerations.check),
        *_configured(dependencies, selection),
        ("RuntimeClass", About(classes.undefined_overhead(dependencies.finder(_RUNTIMES)), "pods")),
        ("NodeDeclaredFeatureValidator", About(on_nodes.check_features, "pods")),
        ("PodResizeValidator", About(on_nodes.check_size, "pods")),
        *_validating(dependencies),
        (
            "ValidatingAdmissionWebhook",
            ValidatingWebhooks(
                dependencies.cache(f"{REGISTRATION}/validatingwebhookconfigurations"),
                _parts(dependencies, selection, "ValidatingAdmissionWebhook"),
            ),
        ),
        ("HostWarnings", _host_warnings(dependencies)),
    ]
    field_checks: list[Plugin] = [
        registrations.check,
        About(device_admins.check(dependencies.find_labels), *device_admins.PATHS),
        About(claim_status.check(dependencies.security.authorizer), claim_status.PLURAL),
    ]
    return Chain(_chosen(mutating, selection), _chosen(validating, selection), field_checks)


def _chosen(named: Sequence[Named], selection: Selection) -> list[Plugin]:
    return [plugin for name, plugin in named if not name or name in selection.names]


def _parts(dependencies: AdmissionDependencies, selection: Selection, plugin: str) -> Parts:
    """Build a webhook plugin's dependencies. Each plugin has its own credentials."""
    identities = WebhookIdentities(selection.of(plugin))
    return Parts(
        dependencies.seams,
        dependencies.webhooks(identities),
        dependencies.security.authorizer,
        dependencies.versions,
        dependencies.find_form,
    )


def _configured(dependencies: AdmissionDependencies, selection: Selection) -> list[Named]:
    """Build the plugins that require a configuration. Raises ValueError if it is invalid."""
    found: list[Named] = []
    if (name := "EventRateLimit") in selection.names:
        found.append((name, EventLimits(dependencies.seams.clock, selection.of(name))))
    if (name := "ImagePolicyWebhook") in selection.names:
        found.append((name, ImagePolicy(dependencies.seams, selection.of(name))))
    return found


def _classes(dependencies: AdmissionDependencies) -> list[Named]:
    storage = "storage.k8s.io/v1/storageclasses"
    ingress = "networking.k8s.io/v1/ingressclasses"
    runtime = dependencies.finder(_RUNTIMES)
    default_storage = classes.default_storage_class(lambda: dependencies.list(storage))
    default_ingress = classes.default_ingress_class(lambda: dependencies.list(ingress))
    protected = (plural for _, plural in plugins.PROTECTION_FINALIZERS)
    protect = About(plugins.protect_storage, *protected)
    return [
        ("DefaultStorageClass", About(default_storage, CLAIMS)),
        ("StorageObjectInUseProtection", protect),
        ("RuntimeClass", About(classes.runtime_class(runtime), "pods")),
        ("DefaultIngressClass", About(default_ingress, "ingresses")),
    ]


def _pod_security(dependencies: AdmissionDependencies, selection: Selection) -> Plugin:
    return PodSecurity(
        dependencies.find_labels,
        lambda namespace: dependencies.list("v1/pods", namespace),
        selection.of("PodSecurity"),
        dependencies.pod_security,
    )


def _host_warnings(dependencies: AdmissionDependencies) -> Plugin:
    plugin = host_warnings.HostWarnings(
        dependencies.cache("v1/nodes"),
        dependencies.cache("v1/persistentvolumes"),
        lambda: dependencies.list("storage.k8s.io/v1/storageclasses"),
    )
    return About(plugin, *host_warnings.PLURALS)


def _validating(dependencies: AdmissionDependencies) -> list[Named]:
    """Build the validating plugins other than webhooks."""
    authorizer = dependencies.security.authorizer
    requests = certificates.PLURAL
    owners = owner_references.plugin(authorizer, dependencies.find_kind)
    storage = dependencies.finder("storage.k8s.io/v1/storageclasses")
    return [
        ("LimitPodHardAntiAffinityTopology", optional_plugins.limit_hard_anti_affinity),
        ("OwnerReferencesPermissionEnforcement", owners),
        ("", ray_loans.plugin(authorizer)),
        ("PersistentVolumeClaimResize", About(classes.claim_resize(storage), CLAIMS)),
        ("CertificateApproval", About(certificates.approval(authorizer), requests)),
        ("CertificateSigning", About(certificates.signing(authorizer), requests)),
        ("CertificateSubjectRestriction", About(certificates.subject_restriction, requests)),
        ("DenyServiceExternalIPs", optional_plugins.deny_external_ips),
        ("", About(dependencies.security.escalation, *rbac.KINDS)),
        (
            "ValidatingAdmissionPolicy",
            ValidatingPolicies(_policy_parts(dependencies, "validating")),
        ),
    ]


def _policy_parts(dependencies: AdmissionDependencies, kind: str) -> policies.Parts:
    """Build a policy plugin's dependencies. `kind` is mutating or validating."""
    return policies.Parts(
        dependencies.cache(f"{REGISTRATION}/{kind}admissionpolicies"),
        dependencies.cache(f"{REGISTRATION}/{kind}admissionpolicybindings"),
        dependencies.security.authorizer,
        dependencies.versions,
        policies.Parameters(dependencies.catalogue),
    )
