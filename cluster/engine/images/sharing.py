"""The protocols through which an image store learns about the images of other hosts."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Protocol

from cluster.engine.images.registry import RepositoryClient
from cluster.engine.images.transfers import Phase, Transfer


@dataclass(frozen=True)
class Offer:
    """The blobs that a peer has of one repository, and its own transfer of the requested image."""

    node: str
    client: RepositoryClient
    blobs: frozenset[str]
    transfer: Transfer | None

    @property
    def is_undecided(self) -> bool:
        """Whether the peer needs the image too, and has not chosen its source yet."""
        return self.transfer is not None and self.transfer.phase is Phase.ASKING

    @property
    def is_downloading(self) -> bool:
        return self.transfer is not None and self.transfer.phase is Phase.DOWNLOADING

    def goes_before(self, node: str) -> bool:
        """Whether `node` should wait for this peer. Of two that start together, one waits."""
        return self.is_downloading or (self.is_undecided and self.node < node)


class PeerFinder(Protocol):
    async def offers(self, transfer: Transfer) -> list[Offer]:
        """Ask for an image by digest, and wait while another node is downloading the image."""
        ...

    async def search(self, transfer: Transfer) -> list[Offer]:
        """Ask all nodes, if necessary, for an image that no registry has."""
        ...


class SharedCatalog(Protocol):
    async def refresh(self, *, is_missing: bool) -> None:
        """Bring the host's catalog up to date before an image is looked up. Raises PullFailed."""
        ...
