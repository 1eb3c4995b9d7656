"""Which writes of a campaign count as lost."""

from __future__ import annotations

import asyncio
from typing import Any
from unittest import mock

from campaigns import workloads


def test_a_write_acknowledged_while_the_list_is_read_is_not_lost() -> None:
    async def listed(*_: str) -> dict[str, Any]:
        writer.acknowledged.append("later")
        return {"items": [{"metadata": {"name": "kept"}}]}

    with mock.patch.object(workloads, "Client", return_value=mock.Mock(list=listed)):
        writer = workloads.Writer(mock.Mock(), mock.Mock(), "default")
    writer.acknowledged += ["kept", "lost"]
    assert asyncio.run(writer.missing()) == ["lost"]
