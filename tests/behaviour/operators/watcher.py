"""An operator that starts quickly: it lists and watches ConfigMaps, and copies each to Secrets."""

import asyncio
import contextlib
import os

from actors.seams import system_seams
from cluster.client import Client, ClientConfig
from cluster.machinery.status import ApiError


async def copy(client: Client, name: str) -> None:
    for suffix in ("a", "b"):
        with contextlib.suppress(ApiError):
            await client.create("secrets", {"metadata": {"name": f"{name}-{suffix}"}}, "default")


async def main() -> None:
    client = Client(ClientConfig.from_kubeconfig(os.environ["KUBECONFIG"]), system_seams())
    while True:
        with contextlib.suppress(ApiError):
            page = await client.list("configmaps", label_selector="copy", resource_version="0")
            for item in page["items"]:
                await copy(client, item["metadata"]["name"])
            version = page["metadata"]["resourceVersion"]
            events = client.watch("configmaps", label_selector="copy", resource_version=version)
            async for _, item in events:
                await copy(client, item["metadata"]["name"])


asyncio.run(main())
