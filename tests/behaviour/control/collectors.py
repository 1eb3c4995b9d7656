"""Real collectors of metrics on loopback: Prometheus, and VictoriaMetrics.

Debian's Prometheus is built without the discovery of Kubernetes. VictoriaMetrics has one, and
takes the same configuration.
"""

from __future__ import annotations

import asyncio
import json
from urllib.parse import urlencode

import yaml

from actors.seams import system_seams
from cluster.http.client import Url, fetch

HOST = "127.77.9.1"


class Collector:
    """A collector that runs for the duration of a block. `config` is its prometheus.yml."""

    program: str
    port: int

    def __init__(self, folder, config=None):
        self.folder, self.config = folder / self.program, config or {}
        self.url = f"http://{HOST}:{self.port}"

    def options(self, config_path):
        raise NotImplementedError

    async def __aenter__(self):
        self.folder.mkdir()
        path = self.folder / "prometheus.yml"
        path.write_text(yaml.safe_dump(self.config))
        with open(self.folder / "log", "wb") as log:
            self.process = await asyncio.create_subprocess_exec(
                self.program, *self.options(path), stdout=log, stderr=log
            )
        return self

    async def __aexit__(self, *_):
        if self.process.returncode is None:
            self.process.kill()
            await self.process.wait()

    async def answers(self):
        """Return whether the collector is ready. Fails the test if it has exited."""
        assert self.process.returncode is None, (self.folder / "log").read_text()
        try:
            return (await self._get("/-/ready"))[0] == 200
        except OSError:
            return False

    async def query(self, text):
        """Return [(labels, value)] for an instant query. Only 10 KiB of the response are read."""
        _, body = await self._get("/api/v1/query?" + urlencode({"query": text}))
        found = json.loads(body)
        assert found["status"] == "success", found
        return [(each["metric"], float(each["value"][1])) for each in found["data"]["result"]]

    async def _get(self, path):
        network = system_seams().network
        response = await fetch(network, Url(False, HOST, self.port, path), keep_bytes=1 << 20)
        return response.status, response.body


class Prometheus(Collector):
    """Receives metrics through remote write."""

    program, port = "prometheus", 9090

    def options(self, config_path):
        return (
            f"--config.file={config_path}",
            f"--storage.tsdb.path={self.folder}/data",
            f"--web.listen-address={HOST}:{self.port}",
            "--web.enable-remote-write-receiver",
        )


class VictoriaMetrics(Collector):
    """Discovers and scrapes targets."""

    program, port = "victoria-metrics", 8428

    def options(self, config_path):
        return (
            f"-promscrape.config={config_path}",
            f"-storageDataPath={self.folder}/data",
            f"-httpListenAddr={HOST}:{self.port}",
            "-search.latencyOffset=0s",  # Include the latest samples in queries.
            "-search.disableCache",
            "-promscrape.kubernetesSDCheckInterval=1s",
        )
