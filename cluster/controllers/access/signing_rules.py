"""The rules by which the built-in Kubernetes signers accept CertificateSigningRequests.

This module does no I/O.
"""

from __future__ import annotations

import base64

from cryptography import x509
from cryptography.x509.oid import NameOID

from cluster.machinery import certificates
from cluster.machinery.meta import Object

CLIENT = "kubernetes.io/kube-apiserver-client"
KUBELET_CLIENT = "kubernetes.io/kube-apiserver-client-kubelet"
KUBELET_SERVING = "kubernetes.io/kubelet-serving"
LEGACY = "kubernetes.io/legacy-unknown"
SIGNERS = frozenset({CLIENT, KUBELET_CLIENT, KUBELET_SERVING, LEGACY})
NODES_GROUP, NODE_PREFIX = "system:nodes", "system:node:"
ALWAYS = frozenset({"digital signature", "key encipherment"})


def request_of(obj: Object) -> x509.CertificateSigningRequest:
    """Parse the X.509 request in a CSR. Raises ValueError if it is malformed or wrongly signed."""
    request = x509.load_pem_x509_csr(base64.b64decode(obj["spec"]["request"]))
    if not certificates.is_self_signed(request):
        raise ValueError("the request is not signed by its own key")
    return request


def common_name(request: x509.CertificateSigningRequest) -> str:
    """Return the request's common name, or "" if it has none or several."""
    found = request.subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    return str(found[0].value) if len(found) == 1 else ""


def problem(obj: Object) -> str:
    """Return the reason why the requested signer rejects this CSR, or "" if it is acceptable."""
    spec = obj["spec"]
    signer, usages = spec["signerName"], frozenset(spec.get("usages") or ())
    try:
        request = request_of(obj)
    except ValueError as error:
        return f"unable to parse csr: {error}"
    if signer == CLIENT:
        return _usages(usages, "client auth")
    if signer == KUBELET_CLIENT:
        return _usages(usages, "client auth") or _node(request) or _no_names(request)
    if signer == KUBELET_SERVING:
        return _usages(usages, "server auth") or _node(request) or _server_names(request)
    return ""


def _usages(usages: frozenset[str], needed: str) -> str:
    if needed not in usages:
        return f"usages must include {needed!r}"
    extra = usages - ALWAYS - {needed}
    return f"usages did not match: {', '.join(sorted(extra))}" if extra else ""


def _node(request: x509.CertificateSigningRequest) -> str:
    groups = request.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
    if [group.value for group in groups] != [NODES_GROUP]:
        return f"subject organization is not {NODES_GROUP}"
    if not common_name(request).startswith(NODE_PREFIX):
        return f"subject common name does not begin with {NODE_PREFIX}"
    return ""


def names(request: x509.CertificateSigningRequest) -> x509.SubjectAlternativeName | None:
    """Return the requested subject alternative names."""
    try:
        found = request.extensions.get_extension_for_class(x509.SubjectAlternativeName)
    except x509.ExtensionNotFound:
        return None
    return found.value


def _no_names(request: x509.CertificateSigningRequest) -> str:
    return "subjectAltNames are not allowed" if names(request) else ""


def _server_names(request: x509.CertificateSigningRequest) -> str:
    found = names(request)
    if not found or not list(found):
        return "at least one DNS or IP subjectAltName is required"
    if any(not isinstance(name, x509.DNSName | x509.IPAddress) for name in found):
        return "URI and email subjectAltNames are not allowed"
    return ""


def is_node_client(obj: Object) -> bool:
    """Whether this is a valid request for a kubelet client certificate."""
    return obj["spec"]["signerName"] == KUBELET_CLIENT and not problem(obj)


def node_of(obj: Object) -> str:
    """Return the name of the requesting node, or "" if the requester is not a node."""
    user = str(obj["spec"].get("username") or "")
    return user.removeprefix(NODE_PREFIX) if user.startswith(NODE_PREFIX) else ""


def is_node_server(obj: Object, node: Object) -> bool:
    """Whether a node requests a serving certificate for only its own names and addresses."""
    if obj["spec"]["signerName"] != KUBELET_SERVING or problem(obj):
        return False
    if obj["spec"].get("username") != common_name(request_of(obj)):
        return False
    addresses = (node.get("status") or {}).get("addresses") or ()
    own = {node["metadata"]["name"], *(str(each["address"]) for each in addresses)}
    asked = names(request_of(obj))
    return asked is not None and all(str(name.value) in own for name in asked)


def decided(obj: Object, type_: str) -> bool:
    """Whether the request has a condition of this type."""
    conditions = (obj.get("status") or {}).get("conditions") or ()
    return any(condition.get("type") == type_ for condition in conditions)
