"""A joining member that does not know its identity yet."""

from __future__ import annotations

import asyncio
import errno
from dataclasses import replace
from types import SimpleNamespace
from typing import Any

import pytest

from actors.seams import system_seams
from raftstore.raft.identity_discovery import IdentityDiscovery


class _FailingDisk:
    def __getattr__(self, name: str) -> Any:
        def fail(*_: Any, **__: Any) -> None:
            raise OSError(errno.EIO, "the disk failed")

        return fail


def test_a_disk_failure_while_saving_the_identity_stops_the_member() -> None:
    """Failing only the link that delivered the identity would go unnoticed."""

    async def scenario() -> None:
        seams = replace(system_seams(), disk=_FailingDisk())
        bootstrap, transport = SimpleNamespace(name="m"), SimpleNamespace(identity=None)
        discovery = IdentityDiscovery(seams, "/folder", bootstrap, transport, None)  # type: ignore[arg-type]
        discovery.adopt(1, 2)
        with pytest.raises(OSError, match="the disk failed"):
            await discovery.wait()

    asyncio.run(scenario())
