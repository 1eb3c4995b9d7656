"""Allocates pods' addresses and writes their host names, hosts files and resolv.conf."""

from __future__ import annotations

import ipaddress
import os
from collections.abc import Callable, Sequence

from actors import state_files
from cluster.engine.interface.containers import Mount, SandboxFailure
from cluster.kubelet.pods import user_ranges
from cluster.machinery import ip_families
from cluster.machinery.meta import Object
from cluster.netfilter import host_resolver

_FIRST_HOST = 2  # .1 is the node itself.
_HOSTNAME_LENGTH_MAX = 64


class AddressesExhausted(Exception):
    """Every address in the node's pod CIDR is in use."""


class Sandboxes:
    """Allocates pod IP addresses and saves them in `DATA/pods/UID/pod.json`.

    A pod keeps its addresses for its whole lifetime. A finished pod still reports them, although
    they may have been reused. With dual-stack, a pod has the same offset in both CIDRs.
    """

    def __init__(
        self,
        data_dir: str,
        *,
        pod_cidr: str,
        node_ips: Sequence[str],
        cluster_dns: str,
        domain: str,
        resolvers: Sequence[str] = host_resolver.FILES,
    ) -> None:
        """Load the saved pod addresses.

        `resolvers` lists candidate resolv.conf files of the host, and the first one that pods can
        use is chosen.
        """
        self._folder = os.path.join(data_dir, "pods")
        self._networks = [ipaddress.ip_network(each) for each in ip_families.each(pod_cidr)]
        self._node_ips = tuple(node_ips)
        self._dns = cluster_dns
        self._domain, self._resolvers = domain, resolvers
        self._by_uid: dict[str, tuple[str, ...]] = {}
        self._over: set[str] = set()
        self._reserved: set[str] = set()
        self._next = _FIRST_HOST
        self.on_address_freed: Callable[[], None] = lambda: None

    def load(self) -> None:
        os.makedirs(self._folder, exist_ok=True)
        for uid in os.listdir(self._folder):
            path = os.path.join(self._folder, uid, "pod.json")
            if known := state_files.read_disposable_json(path, dict):
                self._by_uid[uid] = tuple(known.get("ips") or [known["ip"]])
                if known.get("over"):
                    self._over.add(uid)

    def uids(self) -> list[str]:
        """Return the UIDs of all pods with a sandbox on this node."""
        return list(self._by_uid)

    def addresses(self, uid: str) -> Sequence[str]:
        """Return a pod's IP addresses, or an empty tuple if its sandbox is not running yet."""
        return () if uid in self._reserved else self._by_uid.get(uid, ())

    def address(self, uid: str) -> str:
        """Return a pod's primary address, or ""."""
        return next(iter(self.addresses(uid)), "")

    def addresses_in_use(self, *, with_reserved: bool) -> dict[str, tuple[str, ...]]:
        """Return the addresses of the unfinished pods that have their own network, by UID.

        `with_reserved` includes the pods whose sandboxes do not run yet.

        A CNI plugin can reassign a lost sandbox's address, which then belongs to the later pod.
        """
        unused = self._over if with_reserved else self._over | self._reserved
        owners = {ips: uid for uid, ips in self._by_uid.items() if uid not in unused}
        return {uid: ips for ips, uid in owners.items() if ips != self._node_ips}

    def set_up(self, pod: Object, given: Sequence[str] = ()) -> Sequence[str]:
        """Write a pod's hosts and DNS files, and return its IP addresses.

        If the runtime has assigned addresses (`given`), they are used. Otherwise they are allocated
        here.
        """
        uid = pod["metadata"]["uid"]
        ips = self._by_uid.get(uid)
        folder = os.path.join(self._folder, uid, "etc")
        os.makedirs(folder, exist_ok=True)
        if ips is None:
            self._reserved.add(uid)
        if ips is None or (given and tuple(given) != ips):
            on_host = pod["spec"].get("hostNetwork")
            ips = tuple(given) or (self._node_ips if on_host else self._allocate())
            record: Object = {"ip": ips[0], "ips": ips} if len(ips) > 1 else {"ip": ips[0]}
            record["namespace"] = pod["metadata"].get("namespace", "default")
            record["name"] = pod["metadata"]["name"]
            state_files.write_disposable_json(os.path.join(self._folder, uid, "pod.json"), record)
            self._by_uid[uid] = ips
            self._write_files(pod, ips, folder)
        elif not all(state_files.read_disposable(each.source, bytes) for each in self.mounts(pod)):
            self._write_files(pod, ips, folder)
        return ips

    def sandbox_runs(self, uid: str) -> None:
        """Mark a pod's sandbox as running, which makes its addresses visible."""
        self._reserved.discard(uid)
        self._by_uid[uid] = self._by_uid.pop(uid)  # `addresses_in_use` relies on the order.

    def _allocate(self) -> tuple[str, ...]:
        """Allocate addresses round-robin, so that an address is reused as late as possible."""
        used = {ips[0] for uid, ips in self._by_uid.items() if uid not in self._over}
        count = self._networks[0].num_addresses - 1 - _FIRST_HOST
        for step in range(count):
            offset = _FIRST_HOST + (self._next - _FIRST_HOST + step) % count
            ips = tuple(str(network[offset]) for network in self._networks)
            if ips[0] not in used:
                self._next = offset + 1
                return ips
        raise AddressesExhausted(f"no free address left in {self._networks[0]}")

    def first_user(self, uid: str) -> int:
        """Return the first host UID of the pod's user namespace. Raises UsersExhausted."""
        number = int(self._networks[0].network_address) >> 8 & 0xFF
        return user_ranges.first_of(os.path.dirname(self._folder), uid, number)

    def retire(self, uid: str) -> None:
        """Free a finished pod's address, while the pod continues to report it."""
        path = os.path.join(self._folder, uid, "pod.json")
        if uid in self._by_uid and uid not in self._over:
            if record := state_files.read_disposable_json(path, dict):
                state_files.write_disposable_json(path, record | {"over": True})
            self._over.add(uid)
            self.on_address_freed()

    def release(self, uid: str) -> None:
        self._by_uid.pop(uid, None)
        self._over.discard(uid)
        self._reserved.discard(uid)
        self.on_address_freed()

    def hostname(self, pod: Object) -> str:
        """Return a pod's host name. See `kernel_hostname`."""
        return kernel_hostname(pod, self._domain)

    def mounts(self, pod: Object, *, read_only_root: bool = False) -> Sequence[Mount]:
        folder = os.path.join(self._folder, pod["metadata"]["uid"], "etc")
        # Upstream's /etc/hosts is always writable, because the kubelet mounts it, not the runtime.
        read_only = {"hosts": False, "hostname": read_only_root, "resolv.conf": read_only_root}
        return [
            Mount(os.path.join(folder, name), f"/etc/{name}", read_only[name], relabel=True)
            for name in read_only
        ]

    def _write_files(self, pod: Object, ips: Sequence[str], folder: str) -> None:
        resolver = usable_resolver([_host_file(path) for path in self._resolvers])
        files = {
            "hosts": hosts_file(pod, ips, self._domain, _host_file("/etc/hosts")),
            "hostname": self.hostname(pod) + "\n",
            "resolv.conf": resolv_conf(pod, self._dns, self._domain, resolver),
        }
        for name, text in files.items():
            with open(os.path.join(folder, name), "w", encoding="utf-8") as file:
                file.write(text)
                os.fchmod(file.fileno(), 0o644)


def _host_file(path: str) -> str:
    try:
        with open(path, encoding="utf-8") as file:
            return file.read()
    except FileNotFoundError:
        return ""


def hostname(pod: Object) -> str:
    """Return a pod's host name without the domain, truncated to 63 characters."""
    spec = pod["spec"]
    name = spec.get("hostnameOverride") or spec.get("hostname") or pod["metadata"]["name"]
    return str(name)[:63].rstrip("-.")


def kernel_hostname(pod: Object, domain: str) -> str:
    """Return the host name to set in the pod's UTS namespace. Raises SandboxFailure if too long.

    A pod on the host network always has the node's name.
    """
    if pod["spec"].get("hostNetwork") and pod["spec"].get("nodeName"):
        return str(pod["spec"]["nodeName"])[:_HOSTNAME_LENGTH_MAX]
    whole = _names(pod, domain)[0] if pod["spec"].get("setHostnameAsFQDN") else hostname(pod)
    if len(whole) > _HOSTNAME_LENGTH_MAX:
        text = f"failed to construct FQDN from pod hostname and cluster domain, FQDN {whole}"
        limit = f"{_HOSTNAME_LENGTH_MAX} characters is the max, {len(whole)} characters requested"
        raise SandboxFailure(f"Failed to create pod sandbox: {text} is too long ({limit})")
    return whole


def hosts_file(pod: Object, ips: Sequence[str], domain: str, host: str = "") -> str:
    """Build a pod's /etc/hosts, including its hostAliases.

    A pod on the host network starts from `host`, the contents of the host's file.
    """
    if pod["spec"].get("hostNetwork"):
        lines = ["# Kubernetes-managed hosts file (host network).", *host.splitlines()]
    else:
        lines = ["# Kubernetes-managed hosts file.", "127.0.0.1\tlocalhost", "::1\tlocalhost"]
        lines += ["\t".join([ip, *_names(pod, domain)]) for ip in ips]
    for alias in pod["spec"].get("hostAliases") or ():
        lines.append("\t".join([alias["ip"], *(alias.get("hostnames") or ())]))
    return "\n".join(lines) + "\n"


def _names(pod: Object, domain: str) -> list[str]:
    name, subdomain = hostname(pod), pod["spec"].get("subdomain")
    if not subdomain or pod["spec"].get("hostnameOverride"):
        return [name]
    namespace = pod["metadata"].get("namespace", "default")
    return [f"{name}.{subdomain}.{namespace}.svc.{domain}", name]


def resolv_conf(pod: Object, dns: str, domain: str, host: str) -> str:
    """Build resolv.conf from the pod's dnsPolicy and dnsConfig."""
    spec = pod["spec"]
    policy = spec.get("dnsPolicy") or "ClusterFirst"
    if policy == "ClusterFirst" and spec.get("hostNetwork"):
        policy = "Default"
    servers, searches, options = host_resolver.parse(host)
    if policy == "None":
        servers, searches, options = [], [], []
    elif policy in ("ClusterFirst", "ClusterFirstWithHostNet"):
        namespace = pod["metadata"].get("namespace", "default")
        searches = [f"{namespace}.svc.{domain}", f"svc.{domain}", domain, *searches]
        servers, options = [dns], ["ndots:5"]
    extra = spec.get("dnsConfig") or {}
    servers = list(dict.fromkeys([*servers, *(extra.get("nameservers") or ())]))
    searches = list(dict.fromkeys([*searches, *(extra.get("searches") or ())]))
    for option in extra.get("options") or ():
        name, value = option["name"], option.get("value")
        options = [text for text in options if text.partition(":")[0] != name]
        options.append(f"{name}:{value}" if value else name)
    lines = [f"search {' '.join(searches)}"] if searches else []
    lines += [f"nameserver {server}" for server in servers]
    lines += [f"options {' '.join(options)}"] if options else []
    return "\n".join(lines) + "\n"


def usable_resolver(texts: Sequence[str]) -> str:
    """Return the first resolv.conf text with a non-loopback server, or else the first text."""
    for text in texts:
        servers, _, _ = host_resolver.parse(text)
        if not all(_is_loopback(server) for server in servers):
            return text
    return texts[0] if texts else ""


def _is_loopback(server: str) -> bool:
    try:
        return ipaddress.ip_address(server).is_loopback
    except ValueError:
        return False
