"""Builds the specs of a cluster's actors, including their certificate files."""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

from actors import discovery
from actors.component import ActorSpec, ComponentSpec
from cluster.compose import user_settings
from cluster.compose.cluster_spec import ClusterSpec
from cluster.compose.keys import Keys
from cluster.compose.layout import Instance, Layout, address_for_pods, own_port
from cluster.pki import Authority, KeyPair

HOME = "home.json"
"""The file that records, on other hosts, which host holds the cluster directory."""
ENCRYPTION = ("pki", "encryption.yaml")
"""The file in the cluster directory that holds the Secret encryption keys."""
FRONT_PROXY = "front-proxy-client"
"""The identity that an aggregated API server trusts to assert the user of a request. Our API server
also trusts it when running behind another one. It has a separate CA.
"""
ELECTION = {"lease_s": 4.0, "renew_s": 3.0, "retry_s": 1.0}
"""Shorter than upstream's 15/10/2 s for faster failover, at the cost of a few more writes."""

Files = tuple[tuple[str, bytes], ...]
"""Pairs of file path and content."""
_DIAL_PODS = ("api-server", "controller-manager", "scheduler")


def network_to_pods(cluster: ClusterSpec) -> tuple[str, ...]:
    """Return the `ActorSpec.network` of an actor on a host that connects to nodes or pods."""
    if not cluster.node_namespaces:
        return ()
    return "cluster.rootless.networks:of_control_plane", cluster.folder, cluster.inside


class ActorSpecBuilder:
    """Builds the actor specs of one cluster, and holds the CA that signs their certificates."""

    def __init__(self, cluster: ClusterSpec, placed: Layout, keys: Keys) -> None:
        self.cluster, self.layout, self.keys = cluster, placed, keys
        self.authority = Authority(keys.authority)
        self._front = Authority(keys.front_proxy)
        self._front_client = self._front.issue(FRONT_PROXY)

    def identity(self, name: str, pair: KeyPair) -> tuple[dict[str, str], Files]:
        """Return the TLS file paths for a component's config, and the content to write to each
        path.
        """
        paths = {
            "ca": self.cluster.path("pki", "ca.crt"),
            "cert": self.cluster.path("pki", f"{name}.crt"),
            "key": self.cluster.path("pki", f"{name}.key"),
        }
        contents = (self.authority.pair.certificate, pair.certificate, pair.key)
        return paths, tuple(zip(paths.values(), contents, strict=True))

    def client(
        self, actor: str, user: str, groups: Sequence[str] = ()
    ) -> tuple[dict[str, Any], Files]:
        """Return an API client config that authenticates as `user`, and its certificate files."""
        tls, files = self.identity(f"{actor}-client", self.authority.issue(user, groups))
        return self.servers | tls, files

    @property
    def servers(self) -> dict[str, Any]:
        """The part of an API client's config that locates the servers."""
        servers: dict[str, Any] = {"servers": self.layout.api_urls}
        if self.cluster.home:
            servers["addresses_file"] = self.cluster.path(discovery.ADDRESSES_COPY)
        return servers

    def spec(
        self,
        placed: Instance,
        kind: str,
        components: Sequence[ComponentSpec],
        files: Files,
    ) -> ActorSpec:
        log_file = self.cluster.path("logs", f"{placed.name}.log")
        files += self._about()
        network = network_to_pods(self.cluster) if kind in _DIAL_PODS else ()
        components = [user_settings.applied(each, self.cluster.settings) for each in components]
        host = placed.machine.pin
        return ActorSpec(placed.name, kind, tuple(components), host, files, log_file, network)

    def _about(self) -> Files:
        """Return the path and content of a JSON file that describes the cluster to its other
        hosts.

        The file names the supervisor's host and the cluster's network number.
        """
        known = {"home": self.cluster.home, "network": self.cluster.network}
        path = self.cluster.path(HOME)
        return ((path, json.dumps(known).encode()),) if self.cluster.home else ()

    def front_proxy(self) -> tuple[dict[str, Any], Files]:
        """Return the aggregation section of an API server's config, and its files."""
        names = ("front-proxy-ca.crt", "front-proxy-client.crt", "front-proxy-client.key")
        ca, cert, key = (self.cluster.path("pki", name) for name in names)
        client = self._front_client
        config = {
            "request_header": {"ca": ca, "allowed_names": [FRONT_PROXY]},
            "proxy_client": {"cert": cert, "key": key},
        }
        certificate = self._front.pair.certificate
        return config, ((ca, certificate), (cert, client.certificate), (key, client.key))

    def pages(
        self, placed: Sequence[Instance], one: Instance, port: int
    ) -> tuple[dict[str, Any], Files]:
        """Return the config of an instance's metrics endpoint, and its certificate files."""
        for_pods = address_for_pods(self.cluster, one)
        names = [*dict.fromkeys([one.address, for_pods, "localhost"])]
        pair = self.authority.issue(f"raykube:{one.name}", names=names)
        tls, files = self.identity(f"{one.name}-server", pair)
        config = {"address": f"{one.address}:{own_port(placed, one, port)}", "tls": tls}
        if for_pods != one.address and not self.cluster.node_namespaces:
            config["address_for_pods"] = for_pods
        return config, files
