"""The watches of the ConfigMaps and Secrets that pods refer to."""

from __future__ import annotations

import asyncio
from typing import Any

from patience import seconds

from actors.seams import system_seams
from cluster.client import Client, ClientConfig
from cluster.kubelet.pods.references import References


def test_a_pod_that_arrives_while_its_namespace_is_released_sees_changes(api: Any) -> None:
    async def test() -> None:
        changed = asyncio.Event()
        client = Client(ClientConfig((api.url,)), system_seams())
        references = References(client, lambda _namespace: changed.set())
        try:
            for name in ("a", "b"):
                await references.get("configmaps", "ns", name)
            await asyncio.gather(
                references.keep_only(set()),
                references.keep_only(set()),
                references.get("configmaps", "ns", "b"),
            )
            api.put("configmaps", {"metadata": {"name": "b", "namespace": "ns"}})
            await asyncio.wait_for(changed.wait(), seconds(30))
        finally:
            await references.keep_only(set())
            await client.close()

    asyncio.run(test())
