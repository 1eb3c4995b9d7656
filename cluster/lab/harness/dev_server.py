"""The process of a `dev_cluster`: `python -m cluster.lab.harness.dev_server DIRECTORY NODES`.

It prints the line `""` when it is ready, and one response line for each request on standard input.
Requests are `["stop" or "start", COMPONENT]` and `["inject", COMPONENT, FAULT, SETTINGS, SECONDS,
ID]`. A response is an error message, `""`, or the evidence of faults by ID. The process exits when
its input is closed.

If the directory has an `audit-policy.yaml`, requests are logged to `audit.log`.
"""

from __future__ import annotations

import asyncio
import base64
import json
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import uvloop

from actors.component import Component
from actors.errors import ActorError
from actors.injection import Evidence, Injection
from actors.injection.inject import Own, inject
from actors.seams import system_seams
from cluster.apiserver.server import ApiServer
from cluster.client import Client, ClientConfig
from cluster.controllers.manager import ControllerManager
from cluster.kubelet.simulated.fleet import Fleet
from cluster.kubelet.simulated.nodes import Model
from cluster.kubelet.simulated.registration import register
from cluster.machinery import jwt
from cluster.pki import Authority
from cluster.scheduler.scheduler import Scheduler
from raftstore.testing import MemoryStore

HOST = "127.0.0.1"
FLEET = "nodes"
ELECTION = {"lease_s": 3600.0, "renew_s": 3000.0, "retry_s": 0.1}
"""Long leases: each component has one replica, and a test may pause the whole process."""


class DevServer:
    api_names: Sequence[str] = (HOST, "localhost")

    def __init__(self, folder: Path) -> None:
        self._folder, self._seams = folder, system_seams()
        self._authority = Authority.create("raykube-dev-ca")
        self._store = MemoryStore()
        self._running: dict[str, Component] = {}
        self._address = f"{HOST}:0"

    async def start(self, nodes: int, model: Model | None = None) -> None:
        await self.start_one("api-server")
        self._write_kubeconfig("kubeconfig", self._client())
        for name in ("controller-manager", "scheduler", FLEET):
            await self.start_one(name)
        client = Client(ClientConfig.from_dict(self._client()), self._seams, "raykube-dev")
        await register(client, nodes, model or Model(), fleets=[FLEET], prefix="node")
        await client.close()

    async def obey(self, verb: str, name: str, *more: Any) -> str | dict[str, Evidence]:
        if name not in KINDS:
            return f"no component {name!r}; available components: {', '.join(KINDS)}"
        if verb == "inject":
            return await self._inject(name, Injection(*more))
        if verb == "stop" and name in self._running:
            await self._running.pop(name).stop()
        elif verb == "start" and name not in self._running:
            await self.start_one(name)
        return ""

    async def _inject(self, name: str, injection: Injection) -> str | dict[str, Evidence]:
        if name not in self._running:
            return f"{name} is down"
        own: Own = getattr(self._running[name], "faults", dict)()
        try:
            return await inject(self._seams, injection, own)
        except ActorError as error:
            return str(error)

    async def start_one(self, name: str) -> None:
        component: Component = KINDS[name](self._store) if name == "api-server" else KINDS[name]()
        config = self._api_server() if name == "api-server" else self._others(name)
        await component.start(self._seams, config)
        self._running[name] = component
        if name == "api-server":
            self._address = str(component.address)
            while not (await component.health()).ready:  # noqa: ASYNC110 - it has no event
                await asyncio.sleep(0.005)

    # ---- settings

    def _api_server(self) -> dict[str, Any]:
        return {
            "name": "api-server", "address": self._address, "advertise_address": HOST,
            "store": [], "store_tls": None, "service_cidr": "10.96.0.0/16",
            "tls": self._files("kube-apiserver", names=self.api_names),
            "kubelet_tls": self._files("kubelet-client", ("system:masters",)),
            "service_account": {"key": self._file("service-account.key", jwt.new_signing_key)},
            "audit": self._audit(), "request_header": self._front_proxies(),
        }  # fmt: skip

    def _front_proxies(self) -> dict[str, Any]:
        """Return a front proxy config. No proxy exists, but delegated authentication needs the
        CA.
        """
        authority = Authority.create("raykube-dev-front-proxy-ca")
        ca = self._file("front-proxy-ca.crt", lambda: authority.pair.certificate)
        return {"ca": ca, "allowed_names": ["front-proxy-client"]}

    def _audit(self) -> dict[str, str] | None:
        policy = self._folder / "audit-policy.yaml"
        if not policy.exists():
            return None
        return {"policy": str(policy), "log": str(self._folder / "audit.log")}

    def _others(self, name: str) -> dict[str, Any]:
        common = {"name": name, "client": self._client()}
        if name == FLEET:
            return {**common, "address": HOST, "tls": self._files("fleet", names=(HOST,))}
        key = {"service_account_key": str(self._folder / "service-account.key")}
        more = key if name == "controller-manager" else {}
        return {**common, "election": ELECTION, **more}

    def _client(self) -> dict[str, Any]:
        files = self._files("admin", ("system:masters",))
        return {"servers": [f"https://{self._address}"], **files}

    # ---- files

    def _file(self, name: str, make: Any) -> str:
        path = self._folder / name
        if not path.exists():
            path.write_bytes(make())
        return str(path)

    def _files(
        self, user: str, groups: Sequence[str] = (), names: Sequence[str] = ()
    ) -> dict[str, str]:
        pair = self._authority.issue(user, groups, names=names)
        parts = {"ca": self._authority.pair.certificate, "cert": pair.certificate, "key": pair.key}
        return {
            part: self._file(f"{user}.{part}", lambda data=data: data)
            for part, data in parts.items()
        }

    def _write_kubeconfig(self, name: str, client: dict[str, Any]) -> None:
        data = {part: _encoded(client[part]) for part in ("ca", "cert", "key")}
        user = {"client-certificate-data": data["cert"], "client-key-data": data["key"]}
        server = {"server": client["servers"][0], "certificate-authority-data": data["ca"]}
        config = {
            "apiVersion": "v1", "kind": "Config", "current-context": "dev",
            "clusters": [{"name": "dev", "cluster": server}],
            "users": [{"name": "admin", "user": user}],
            "contexts": [{"name": "dev", "context": {"cluster": "dev", "user": "admin"}}],
        }  # fmt: skip
        (self._folder / name).write_text(json.dumps(config), encoding="utf-8")


def _encoded(path: str) -> str:
    return base64.b64encode(Path(path).read_bytes()).decode()


KINDS: dict[str, Any] = {
    "api-server": ApiServer,
    "controller-manager": ControllerManager,
    "scheduler": Scheduler,
    FLEET: Fleet,
}


async def serve(folder: str, nodes: int) -> None:
    server = DevServer(Path(folder))
    await server.start(nodes)
    print('""', flush=True)
    requests = asyncio.StreamReader()
    reading = asyncio.StreamReaderProtocol(requests)
    await asyncio.get_running_loop().connect_read_pipe(lambda: reading, sys.stdin)
    while line := await requests.readline():
        print(json.dumps(await server.obey(*json.loads(line))), flush=True)


if __name__ == "__main__":
    uvloop.install()
    asyncio.run(serve(sys.argv[1], int(sys.argv[2])))
