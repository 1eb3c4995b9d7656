"""One API server with controllers, a scheduler and two nodes, and the real kubectl.

`requests` records what the server received from kubectl, since each command's test also checks the
wire format.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

import api_fixture
import pytest
from control.conftest import Kubelet, make_node
from patience import ELECTION, eventually, timeout

from actors.seams import system_seams
from capabilities import fixture_needs
from cluster.apiserver.app import App
from cluster.client import Client, ClientConfig
from cluster.controllers.manager import ControllerManager
from cluster.machinery import jwt
from cluster.machinery.status import ApiError
from cluster.scheduler.scheduler import Scheduler


@dataclass(frozen=True)
class Sent:
    """One request of kubectl."""

    method: str
    path: str
    query: dict[str, list[str]]
    content_type: str
    accept: str
    body: bytes

    @property
    def json(self) -> Any:
        return json.loads(self.body)


class Cluster(api_fixture.RunningApi):  # type: ignore[misc]
    """Everything in one process; pods are run by a stand-in for a kubelet."""

    def __init__(self, folder: Path, sent: list[Sent]) -> None:
        self.sent = sent
        key = folder / "service-account.key"
        key.write_bytes(jwt.new_signing_key())
        super().__init__(folder, service_account={"key": str(key)})
        self.seams = system_seams()
        servers = {"servers": [f"https://127.0.0.1:{self.port}"], **self.admin}
        self.call(self._start_others(servers, str(key)))

    async def _start_others(self, servers: dict[str, Any], key: str) -> None:
        self.client = Client(ClientConfig.from_dict(servers), self.seams, "kubelets")
        self.manager, self.scheduler = ControllerManager(), Scheduler()
        common = {"client": servers, "election": ELECTION}
        config = {"name": "cm", "node_grace_s": 3600, "service_account_key": key, "root_ca": "ca"}
        await self.manager.start(self.seams, {**common, **config})
        await self.scheduler.start(self.seams, {"name": "sched", **common})
        for name in ("n1", "n2"):
            await self.client.create("nodes", make_node(name))
        self.kubelet = Kubelet(self, bind=False)
        await self.kubelet.start()

    def read(self, resource: str, name: str, namespace: str) -> Any:
        """Get an object without starting kubectl."""
        return self.call(self.client.get(resource, name, namespace))

    def until_sent(self, which: Callable[[Sent], Any]) -> None:
        """Wait until the server has received a matching request from a background kubectl."""
        eventually(lambda: any(map(which, list(self.sent))), lambda: self.sent[-5:])

    @property
    def plane(self) -> Any:
        return self

    def close(self) -> None:
        self.call(self._stop_others())
        super().close()

    async def _stop_others(self) -> None:
        await self.kubelet.stop()
        await self.scheduler.stop()
        await self.manager.stop()
        await self.client.close()


@pytest.fixture(scope="package")
@fixture_needs("kubectl")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    handle, sent = App.handle, []

    async def recorded(self: App, request: Any) -> Any:
        if request.headers.get("user-agent", "").startswith("kubectl"):
            sent.append(_sent(request))
        return await handle(self, request)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(App, "handle", recorded)
        running = Cluster(tmp_path_factory.mktemp("cluster"), sent)
        yield running
        running.close()


def _sent(request: Any) -> Sent:
    found = request.headers
    return Sent(
        request.method, request.path, request.query, found.get("content-type", ""),
        found.get("accept", ""), request.body,
    )  # fmt: skip


class Kubectl:
    """kubectl in a namespace of its own. `sent` holds the requests of the last command."""

    def __init__(self, cluster: Cluster, namespace: str) -> None:
        self.cluster, self.namespace = cluster, namespace
        self.sent: list[Sent] = []

    def __call__(self, *args: str, stdin: str | None = None, ok: bool = True, **more: Any) -> str:
        """Run kubectl and return its output. With ok=False it must fail; return its error
        output.
        """
        before = len(self.cluster.sent)
        try:
            return str(
                self.cluster.kubectl("-n", self.namespace, *args, stdin=stdin, ok=ok, **more)
            )
        finally:
            self.sent = self.cluster.sent[before:]

    def get(self, *args: str) -> Any:
        return json.loads(self("get", *args, "-o", "json"))

    def request(self, method: str, ending: str = "") -> Sent:
        """Return the last command's only request with this method and path suffix."""
        found = [s for s in self.sent if s.method == method and s.path.endswith(ending)]
        assert len(found) == 1, [(s.method, s.path) for s in self.sent]
        return found[0]

    def until(self, *args: str) -> None:
        """Run `kubectl wait` with a timeout."""
        self("wait", *args, timeout())


@pytest.fixture
def kubectl(cluster: Cluster, request: pytest.FixtureRequest) -> Iterator[Kubectl]:
    name = "t" + "".join(c if c.isalnum() else "-" for c in request.node.name.lower())[4:55]
    name = name.strip("-")
    namespace = {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}
    cluster.call(cluster.client.create("namespaces", namespace))
    for resource, default in (("serviceaccounts", "default"), ("configmaps", "kube-root-ca.crt")):
        eventually(partial(cluster.read, resource, default, name))
    yield Kubectl(cluster, name)
    with contextlib.suppress(ApiError):
        cluster.call(cluster.client.delete("namespaces", name))


PROTOBUF = "application/vnd.kubernetes.protobuf"
STRATEGIC = "application/strategic-merge-patch+json"
MERGE = "application/merge-patch+json"
APPLY = "application/apply-patch+yaml"


@pytest.fixture(scope="package")
def wire() -> Any:
    """Return the media types that tests check for."""
    from types import SimpleNamespace

    return SimpleNamespace(
        protobuf=PROTOBUF, strategic=STRATEGIC, merge=MERGE, apply=APPLY,
        json_patch="application/json-patch+json", json="application/json",
    )  # fmt: skip
