"""The control plane of the suite: an API server, the controllers and a scheduler, in a thread."""

from __future__ import annotations

import functools
from pathlib import Path
from typing import Any

import api_fixture
import kubernetes
import yaml
from patience import ELECTION, eventually

from actors.seams import system_seams
from cluster.client import Client, ClientConfig
from cluster.controllers.manager import ControllerManager
from cluster.machinery import jwt
from cluster.machinery.meta import Object
from cluster.scheduler.scheduler import Scheduler


class Plane(api_fixture.RunningApi):  # type: ignore[misc]
    """`client` is the project's own, `core` and `api` are the official Python client's."""

    def __init__(self, folder: Path) -> None:
        key = folder / "service-account.key"
        key.write_bytes(jwt.new_signing_key())
        super().__init__(folder, service_account={"key": str(key)})
        self.url = f"https://127.0.0.1:{self.port}"
        self.call(self._start_others(str(key)))
        kubernetes.config.load_kube_config(self.kubeconfig)
        self.core = kubernetes.client.CoreV1Api()

    def servers(self, user: str, groups: list[str]) -> Object:
        """Return the API client config for a component with this identity."""
        return {"servers": [self.url], **self.authority.issue(user, groups)}

    async def _start_others(self, key: str) -> None:
        seams = system_seams()
        admin = {"servers": [self.url], **self.admin}
        self.client = Client(ClientConfig.from_dict(admin), seams, "suite")
        self.manager, self.scheduler = ControllerManager(), Scheduler()
        common = {"client": admin, "election": ELECTION}
        own = {"name": "cm", "node_grace_s": 3600, "service_account_key": key, "root_ca": "ca"}
        await self.manager.start(seams, {**common, **own})
        await self.scheduler.start(seams, {"name": "scheduler", **common})

    def close(self) -> None:
        self.call(self._stop_others())
        super().close()

    async def _stop_others(self) -> None:
        await self.scheduler.stop()
        await self.manager.stop()
        await self.client.close()

    def namespace(self, name: str) -> str:
        """Create a namespace and wait for its service account and root certificate."""
        self.kubectl("create", "namespace", name)
        for resource, of in (("serviceaccounts", "default"), ("configmaps", "kube-root-ca.crt")):
            eventually(functools.partial(self.read, resource, of, name))
        return name

    def apply(self, namespace: str, *objects: Object) -> None:
        """Apply without validation, since reading the schema would double kubectl's run time."""
        command = ("-n", namespace, "apply", "--validate=ignore", "-f", "-")
        self.kubectl(*command, stdin=yaml.safe_dump_all(objects))

    def read(self, resource: str, name: str, namespace: str) -> Object:
        """Get an object of the core group from the API server."""
        found: Object = self.call(self.client.get(resource, name, namespace))
        return found

    def logs(self, namespace: str, pod: str, container: str = "", **options: Any) -> str:
        return str(
            self.core.read_namespaced_pod_log(
                pod, namespace, container=container or None, _preload_content=False, **options
            ).data.decode()
        )
