"""A cluster for tests: an API server without controllers and one node, and the real kubectl."""

from __future__ import annotations

import asyncio
import contextlib
import json
import re
import shutil
import subprocess
import threading
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import go_clients
import yaml
from loopback import NETWORK
from patience import seconds, timeout

from actors.seams import system_seams
from cluster.apiserver.server import ApiServer
from cluster.dns.server import DnsServer
from cluster.kubelet.kubelet import Kubelet
from cluster.kubelet.runtimes.reap import reap
from cluster.pki import Authority
from cluster.proxy.policies.server import NetworkPolicies
from cluster.proxy.server import Proxy
from raftstore.testing import MemoryStore

KUBECTL = shutil.which("kubectl")

_TABLES = ["raykube-tests", "raykube-tests-policies"]
"""The nftables tables of the first node."""
DNS_IP, SERVICE_IP = f"127.{NETWORK + 1}.0.10", f"127.{NETWORK + 1}.0.77"
IDLE = "trap 'exit 0' TERM; sleep 1000 & wait"
"""A script that runs until SIGTERM. A plain `sleep` as PID 1 would use up its grace period."""


class Cluster:
    """An API server without controllers and one node, on a loop in a thread."""

    def __init__(
        self,
        folder: Path,
        loop: asyncio.AbstractEventLoop | None = None,
        node: Mapping[str, Any] | None = None,
        own_networks: bool = False,
        proxy_mode: str = "userspace",
        shares_images: bool = False,
        **api_config: Any,
    ) -> None:
        """Start the cluster.

        `node` is additional kubelet config, such as its runtime. With `own_networks`, pods have
        network namespaces and the cluster uses 10.x instead of 127.x addresses.
        """
        self.proxy_mode = proxy_mode
        self._policy_table = _TABLES[1] if proxy_mode != "userspace" else ""
        self._own_networks, self._shares_images = own_networks, shares_images
        self._pods = "10.88" if own_networks else f"127.{NETWORK}"
        self._services = "10.89" if own_networks else f"127.{NETWORK + 1}"
        self.folder, self._api_config, self._node_config = folder, api_config, node or {}
        self.runtime = str(self._node_config.get("runtime", "process"))
        self._authority = Authority.create("test-ca")
        self._loop = loop or asyncio.new_event_loop()
        self._thread = threading.Thread(target=self._loop.run_forever, daemon=True)
        self._thread.start()
        self._started: list[Any] = []
        self._more_folders: list[str] = []
        self.data_dir = str(folder / "node")
        self._call(self._start())
        self.kubeconfig = self._write_kubeconfig()
        metadata = {"name": "default", "namespace": "default"}  # No controller creates it here.
        account = {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata}
        account["automountServiceAccountToken"] = False
        self.kubectl("create", "--validate=ignore", "-f", "-", stdin=json.dumps(account))

    def _call(self, work: Any) -> Any:
        return asyncio.run_coroutine_threadsafe(work, self._loop).result(seconds())

    def _files(self, user: str, groups: tuple[str, ...] = (), **more: Any) -> dict[str, str]:
        pair = self._authority.issue(user, groups, **more)
        base = self.folder / user.replace(":", "-")
        parts = {"ca": self._authority.pair.certificate, "cert": pair.certificate, "key": pair.key}
        for part, data in parts.items():
            base.with_suffix(f".{part}").write_bytes(data)
        return {part: str(base.with_suffix(f".{part}")) for part in parts}

    async def _start_api(self, address: str) -> None:
        api = self.api = ApiServer(self._store)
        await self._run(
            api,
            name="api-0",
            address=address,
            advertise_address="127.0.0.1",
            store=[],
            tls=self._files("kube-apiserver", names=["127.0.0.1"]),
            kubelet_tls=self._files("kubelet-client", ("system:masters",)),
            service_cidr=f"{self._services}.0.0/16",
            **self._api_config,
        )
        while not (await api.health()).ready:
            await asyncio.sleep(0.01)
        self.server = f"https://{api.address}"

    @contextlib.contextmanager
    def without_api(self) -> Iterator[None]:
        """Stop the API server during the block. Its connections break, as in a crash."""
        self._call(self.api._listener.abort())
        self._started.remove(self.api)
        self._call(self.api.stop())
        try:
            yield
        finally:
            self._call(self._start_api(self.api.address))
            self._started.insert(0, self._started.pop())  # It must be the last to stop.

    async def _start(self) -> None:
        self._store = MemoryStore()
        await self._start_api("127.0.0.1:0")
        await self.start_kubelet()
        proxy = self._client("system:kube-proxy")
        await self._run(Proxy(), node_name="node-1", client=proxy, **self._proxy())
        await self._start_policies()
        dns = self._client("system:dns")
        self.dns = DnsServer()
        address = f"{self._services}.0.10:0"
        await self._run(self.dns, address=address, domain="cluster.local", client=dns, upstreams=[])

    async def _start_policies(self) -> None:
        self._policies = NetworkPolicies()
        client = self._client("system:kube-proxy")
        await self._run(self._policies, node_name="node-1", client=client, table=self._policy_table)

    def _proxy(self) -> dict[str, Any]:
        if self.proxy_mode == "userspace":
            return {"mode": "userspace"}
        ranges = {
            "pods_cidr": f"{self._pods}.0.0/16",
            "beside": {"node-1": f"{self._pods}.1.0/24"},
        }
        # This proxy manages the host-wide state.
        first = {"for_machine": self.proxy_mode == "ipvs"}
        return {"mode": self.proxy_mode, "table": _TABLES[0], **ranges, **first}

    def _networks(self) -> dict[str, Any]:
        if not self._own_networks:
            return {}
        ranges = {
            "service_cidr": f"{self._services}.0.0/16",
            "cluster_cidr": f"{self._pods}.0.0/15",
            "tables": _TABLES if self.proxy_mode != "userspace" else [],
        }
        return {"pod_network": "own", "network": ranges}

    async def start_kubelet(self) -> None:
        self.kubelet = Kubelet()
        await self._run_kubelet(self.kubelet, 1, self.data_dir)

    def add_node(self, number: int, host: str = "") -> Kubelet:
        """Add the node `node-NUMBER`, without a proxy. Nodes of one `host` can share volumes."""
        data_dir = str(self.folder / f"node-{number}")
        self._more_folders.append(data_dir)
        kubelet = Kubelet()
        self._call(self._run_kubelet(kubelet, number, data_dir, host))
        return kubelet

    def stop_node(self, kubelet: Kubelet) -> None:
        self._started.remove(kubelet)
        self._call(kubelet.stop())

    def shared_volume_dir(self, host: str = "") -> Path:
        return self.folder / f"shared-volumes{host}"

    async def _run_kubelet(
        self, kubelet: Kubelet, number: int, data_dir: str, host: str = ""
    ) -> None:
        name, ip = f"node-{number}", f"{self._pods}.{number}.1"
        await self._run(
            kubelet,
            node_name=name,
            node_ip=ip,
            client=self._client(f"system:node:{name}", ("system:nodes",)),
            data_dir=data_dir,
            shared_volume_dir=str(self.shared_volume_dir(host)),
            pod_cidr=f"{self._pods}.{number}.0/24",
            cluster_dns=f"{self._services}.0.10",
            cluster_domain="cluster.local",
            tls=self._files(f"{name}-server", names=[ip]),
            image_client=self._client("system:images", ()) if self._shares_images else None,
            port=0,
            policy_table=self._policy_table if number == 1 else "",
            backoff_initial_s=0.5,
            **self._networks(),
            **self._node_config,
        )

    async def _run(self, component: Any, **config: Any) -> None:
        await component.start(system_seams(), config)
        self._started.append(component)

    def _client(self, user: str, groups: tuple[str, ...] = ("system:masters",)) -> dict[str, Any]:
        return {"servers": [self.server], **self._files(user, groups)}

    def restart_kubelet(self) -> None:
        self.stop_node(self.kubelet)
        self._call(self.start_kubelet())

    def restart_node(self) -> None:
        """Restart the kubelet and the policy enforcer, in the order of a node's actor."""
        self._started.remove(self._policies)
        self._call(self._policies.stop())
        self.restart_kubelet()
        self._call(self._start_policies())

    def close(self) -> None:
        for component in reversed(self._started):
            self._call(component.stop())
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join(seconds())
        self._loop.close()
        for data_dir in (self.data_dir, *self._more_folders):
            reap(data_dir)

    def _write_kubeconfig(self) -> str:
        admin = self._files("admin", ("system:masters",))
        cluster = {"server": self.server, "certificate-authority": admin["ca"]}
        user = {"client-certificate": admin["cert"], "client-key": admin["key"]}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "current-context": "t",
            "clusters": [{"name": "t", "cluster": cluster}],
            "users": [{"name": "t", "user": user}],
            "contexts": [{"name": "t", "context": {"cluster": "t", "user": "t"}}],
        }
        path = self.folder / "kubeconfig"
        path.write_text(yaml.safe_dump(config))
        return str(path)

    def command(self, *arguments: str) -> list[str]:
        assert KUBECTL is not None
        cache = f"--cache-dir={self.folder / 'cache'}"
        return [KUBECTL, f"--kubeconfig={self.kubeconfig}", cache, *arguments]

    def kubectl(self, *arguments: str, stdin: str | None = None) -> str:
        result = subprocess.run(
            self.command(*arguments),
            input=stdin,
            env=go_clients.environment(),
            capture_output=True,
            text=True,
            timeout=seconds(150),
        )
        assert result.returncode == 0, f"{arguments}: {result.stdout}\n{result.stderr}"
        return result.stdout

    def apply(self, *objects: dict[str, Any]) -> None:
        """Apply without validation, since reading the schema would double kubectl's run time."""
        self.kubectl("apply", "--validate=ignore", "-f", "-", stdin=yaml.safe_dump_all(objects))

    def get(self, *arguments: str) -> Any:
        return json.loads(self.kubectl("get", *arguments, "-o", "json"))

    def wait(self, pod: str, what: str) -> None:
        self.kubectl("wait", f"--for={what}", f"pod/{pod}", timeout())


def without_early_message_warning(stderr: bytes) -> bytes:
    """Remove the line that kubectl 1.32 logs if a message arrives before its streams exist.

    The server's first message is empty, and kube-apiserver also sends it. Only the first line is
    removed, so a discarded message that contains output still leaves a line in stderr.
    """
    warning = rb"\AE\d{4} .* websocket\.go:\d+\] Unknown stream id 1, discarding message\n"
    return re.sub(warning, b"", stderr)


def tasks_of_streams(cluster: Cluster) -> list[str]:
    async def find() -> list[str]:
        shown = (repr(task) for task in asyncio.all_tasks())
        parts = ("kubelet/streams", "streaming/link.py", "containers/commands.py", "proxying/")
        return [text for text in shown if any(part in text for part in parts)]

    return list(cluster._call(find()))


def pod(name: str, *command: str, container: Any = None, **spec: Any) -> dict[str, Any]:
    main = {"name": "main", "image": "any", "imagePullPolicy": "IfNotPresent"}
    main |= {"command": list(command)} | (container or {})
    spec.setdefault("terminationGracePeriodSeconds", 1)  # PID 1 ignores SIGTERM without a handler.
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {"name": name, "labels": {"app": name}},
        "spec": {"nodeName": "node-1", "containers": [main]} | spec,
    }


def web_service(cluster_ip: str, addresses: list[str], number: int = 80) -> list[dict[str, Any]]:
    """Return the Service `web` at port `number`, with port 8080 of these pods behind it."""
    port = {"name": "http", "protocol": "TCP"}
    labels = {"kubernetes.io/service-name": "web"}
    service = {
        "apiVersion": "v1",
        "kind": "Service",
        "metadata": {"name": "web"},
        "spec": {"clusterIP": cluster_ip, "ports": [port | {"port": number, "targetPort": 8080}]},
    }
    behind = {
        "apiVersion": "discovery.k8s.io/v1",
        "kind": "EndpointSlice",
        "metadata": {"name": "web-1", "labels": labels},
        "addressType": "IPv4",
        "ports": [port | {"port": 8080}],
        "endpoints": [{"addresses": [ip], "conditions": {"ready": True}} for ip in addresses],
    }
    return [service, behind]
