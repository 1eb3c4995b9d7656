"""Outgoing connections use the proxy that the EgressSelectorConfiguration names."""

from __future__ import annotations

import asyncio
import contextlib
import json
from pathlib import Path
from typing import Any

import pytest
from api_fixture import RunningApi
from patience import eventually
from webhook_fixture import WebhookServer

from actors.seams import system_seams
from cluster.apiserver.egress import KIND, VERSIONS, Egress

CONFIG_MAPS = "/api/v1/namespaces/default/configmaps?dryRun=All"
WEBHOOKS = "/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations"


def write_config(directory: Path, name: str, **connection: Any) -> str:
    transport = {"uds": {"udsName": str(directory / "s")}}
    connection = {"proxyProtocol": "HTTPConnect", "transport": transport} | connection
    selections = [{"name": name, "connection": connection}]
    path = directory / "egress.json"
    path.write_text(
        json.dumps({"apiVersion": VERSIONS[0], "kind": KIND, "egressSelections": selections})
    )
    return str(path)


async def copy(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
    with contextlib.closing(writer), contextlib.suppress(OSError):
        while data := await reader.read(65536):
            writer.write(data)


@pytest.mark.parametrize("name", ["controlplane", "cluster"])
def test_only_the_selected_destinations_are_tunnelled(
    tmp_path_factory: pytest.TempPathFactory, name: str
) -> None:
    directory, tunnels = tmp_path_factory.mktemp("e"), list[str]()

    async def tunnel(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        tunnels.append((await reader.readuntil(b"\r\n\r\n")).split()[1].decode())
        backend = await asyncio.open_connection("127.0.0.1", port)
        writer.write(b"HTTP/1.1 200 OK\r\n\r\n")
        await asyncio.gather(copy(reader, backend[1]), copy(backend[0], writer))

    api = RunningApi(directory, egress_selector_config=write_config(directory, name))
    with (
        contextlib.closing(api),
        contextlib.closing(WebhookServer(api.authority)) as hooks,
        contextlib.closing(api.call(asyncio.start_unix_server(tunnel, directory / "s"))),
    ):
        port = int(hooks.url.rpartition(":")[2])
        hooks.answers["deny"] = lambda _: {"allowed": False, "status": {"code": 418}}
        rule = {
            "operations": ["*"],
            "apiGroups": [""],
            "apiVersions": ["v1"],
            "resources": ["configmaps"],
        }
        hook = {"name": "a.ex.test", "rules": [rule], "sideEffects": "None",
                "admissionReviewVersions": ["v1"],
                "clientConfig": hooks.client_config("deny")}  # fmt: skip
        named = {"metadata": {"name": "a"}}
        assert api.json("POST", WEBHOOKS, named | {"webhooks": [hook]})[0] == 201
        eventually(lambda: api.json("POST", CONFIG_MAPS, named)[0] == 418)
        assert tunnels == [f"127.0.0.1:{port}"] * (name == "controlplane")

        status = {
            "addresses": [{"type": "InternalIP", "address": "127.0.0.1"}],
            "daemonEndpoints": {"kubeletEndpoint": {"Port": port}},
        }
        assert api.json("POST", "/api/v1/nodes", named | {"status": status})[0] == 201
        assert b"Unsupported method" in api.raw("GET", "/api/v1/nodes/a/proxy/pods")[2]
        assert tunnels == [f"127.0.0.1:{port}"]


@pytest.mark.parametrize(
    ("name", "connection", "problem"),
    [
        ("clusters", {}, "expected cluster, controlplane or etcd"),
        ("cluster", {"proxyProtocol": "GRPC"}, "use Direct or HTTPConnect"),
        ("etcd", {}, "not supported for etcd"),
        ("cluster", {"transport": {}}, "either tcp.url or uds.udsName"),
    ],
)
def test_an_unusable_selection_is_rejected(
    tmp_path: Path, name: str, connection: Any, problem: str
) -> None:
    with pytest.raises(ValueError, match=problem):
        Egress(system_seams(), write_config(tmp_path, name, **connection))
