"""Selects and configures admission plugins from an API server's settings.

`enable_admission_plugins` and `disable_admission_plugins` are lists of names, like upstream's
flags. `admission_control_config_file` is an AdmissionConfiguration (apiserver.config.k8s.io/v1),
whose plugins are configured inline or in separate files (`path`, relative to that file).
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from cluster.machinery import config_files
from cluster.machinery.meta import Object

KIND = "AdmissionConfiguration"
API_VERSIONS = ("apiserver.config.k8s.io/v1", "apiserver.k8s.io/v1alpha1")
DEFAULT_ON = (
    "NamespaceLifecycle", "LimitRanger", "ServiceAccount", "NodeRestriction",
    "TaintNodesByCondition", "PodSecurity", "Priority", "DefaultTolerationSeconds",
    "DefaultStorageClass", "StorageObjectInUseProtection", "PersistentVolumeClaimResize",
    "RuntimeClass", "CertificateApproval", "CertificateSigning", "CertificateSubjectRestriction",
    "DefaultIngressClass", "MutatingAdmissionPolicy", "MutatingAdmissionWebhook",
    "ValidatingAdmissionPolicy", "ValidatingAdmissionWebhook", "ResourceQuota",
    "PodTopologyLabels", "NodeDeclaredFeatureValidator", "PodResizeValidator", "HostWarnings",
)  # fmt: skip
"""Upstream's defaults, plus NodeRestriction, which kubeadm also enables, and our HostWarnings."""
OPTIONAL = (
    "AlwaysPullImages", "DenyServiceExternalIPs", "EventRateLimit", "ExtendedResourceToleration",
    "ImagePolicyWebhook", "LimitPodHardAntiAffinityTopology", "NamespaceAutoProvision",
    "NamespaceExists", "OwnerReferencesPermissionEnforcement", "PodNodeSelector",
    "PodTolerationRestriction",
)  # fmt: skip
CONFIGURED: Mapping[str, tuple[str, ...]] = {
    "PodSecurity": ("PodSecurityConfiguration",),
    "ResourceQuota": ("Configuration", "ResourceQuotaConfiguration"),
    "EventRateLimit": ("Configuration",),
    "PodTolerationRestriction": ("Configuration",),
    "MutatingAdmissionWebhook": ("WebhookAdmission", "WebhookAdmissionConfiguration"),
    "ValidatingAdmissionWebhook": ("WebhookAdmission", "WebhookAdmissionConfiguration"),
    "ImagePolicyWebhook": (),  # Upstream's configurations for these have no kind.
    "PodNodeSelector": (),
}
"""The configurable plugins, and the kind of their configuration."""
_FIELDS = {"plugins": [{"name": str, "path": str, "configuration": {}}]}
_PLUGIN_FIELDS: Mapping[str, config_files.Fields] = {
    "PodSecurity": {
        "defaults": {"*": str},
        "exemptions": {"usernames": [str], "namespaces": [str], "runtimeClasses": [str]},
    },
    "ResourceQuota": {"limitedResources": [{"matchContains": [str], "matchScopes": [{}]}]},
    "EventRateLimit": {"limits": [{"type": str, "qps": float, "burst": float, "cacheSize": int}]},
    "PodTolerationRestriction": {"default": [{}], "whitelist": [{}]},
    "MutatingAdmissionWebhook": {"kubeConfigFile": str},
    "ValidatingAdmissionWebhook": {"kubeConfigFile": str},
    "ImagePolicyWebhook": {
        "imagePolicy": {
            "kubeConfigFile": str,
            "allowTTL": float,
            "denyTTL": float,
            "defaultAllow": bool,
        }
    },
    "PodNodeSelector": {"podNodeSelectorPluginConfig": {"*": str}},
}


@dataclass(frozen=True)
class Selection:
    """The enabled plugins and their configurations."""

    names: frozenset[str] = frozenset(DEFAULT_ON)
    configurations: Mapping[str, Object] = field(default_factory=dict)

    def of(self, name: str) -> Object:
        return self.configurations.get(name) or {}


def read(enable: Sequence[str] = (), disable: Sequence[str] = (), path: str = "") -> Selection:
    """Select the admission plugins from the lists of enabled and disabled names.

    `path` names an AdmissionConfiguration file. Raises ValueError for an unknown plugin or an
    invalid configuration, and OSError if a file cannot be read.
    """
    known = {*DEFAULT_ON, *OPTIONAL}
    for flag, names in (("enable", enable), ("disable", disable)):
        for name in names:
            if name not in known:
                raise ValueError(f'{flag}-admission-plugins plugin "{name}" is unknown')
    both = sorted({*enable} & {*disable})
    if both:
        raise ValueError(
            f"[{' '.join(both)}] in enable-admission-plugins and disable-admission-plugins "
            "overlapped"
        )
    chosen = frozenset({*DEFAULT_ON, *enable} - {*disable})
    return Selection(chosen, _configurations(Path(path)) if path else {})


def _configurations(path: Path) -> Mapping[str, Object]:
    data = path.read_bytes()
    document = config_files.of_kind(data, str(path), KIND, API_VERSIONS, _FIELDS, lenient=True)
    entries = document.get("plugins") or ()
    with config_files.locating(data, str(path)):
        for number, entry in enumerate(entries):
            fields = {"configuration": _PLUGIN_FIELDS.get(entry.get("name"))}
            config_files.check(entry, fields, f"plugins[{number}]")
    return dict(_plugin(path, each) for each in entries)


def _plugin(path: Path, entry: Object) -> tuple[str, Object]:
    name = str(entry.get("name") or "")
    kinds = CONFIGURED.get(name)
    if kinds is None:
        raise ValueError(f'{path}: admission plugin "{name}" takes no configuration')
    found = entry.get("configuration")
    if found is None and entry.get("path"):
        other = path.parent / entry["path"]
        found = config_files.parse(
            other.read_bytes(), str(other), _PLUGIN_FIELDS[name], lenient=True
        )
    found = found or {}
    if kinds and found and found.get("kind") not in kinds:
        raise ValueError(f"{path}: {name} is configured by a {_either(kinds)}")
    return name, found


def _either(kinds: Sequence[str]) -> str:
    return " or ".join(kinds)
