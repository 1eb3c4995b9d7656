"""Reads the addresses and credentials of a cluster's stores from the cluster directory."""

from __future__ import annotations

from pathlib import Path
from typing import NamedTuple

from actors import state_files


class StoreGroup(NamedTuple):
    """One of a cluster's stores, with its ports. Its members are the actors named `KIND-N`."""

    kind: str
    client_port: int
    peer_port: int
    etcd_port: int

    @property
    def members_file(self) -> str:
        return f"{self.kind}-members"


MAIN = StoreGroup("store", 2379, 2380, 12379)
AUX = StoreGroup("aux-store", 2383, 2384, 12383)
"""The optional store for Events and Leases."""
GROUPS = (MAIN, AUX)
KINDS = tuple(group.kind for group in GROUPS)


def group_of(member: str) -> StoreGroup:
    return AUX if member.startswith(f"{AUX.kind}-") else MAIN


class MemberAddresses(NamedTuple):
    """A member's addresses for its peers and for clients."""

    peer: str
    client: str


def places(folder: str, group: StoreGroup = MAIN) -> dict[str, MemberAddresses]:
    """Return each member's addresses by name. The result is empty for a missing auxiliary store."""
    path, remedy = Path(folder, group.members_file), "`raykube stop` and `raykube start` rewrite it"
    saved = state_files.read_record(path, dict, remedy)
    if saved is None and group is MAIN:
        raise FileNotFoundError(f"{path} is missing: {remedy}")
    return {name: MemberAddresses(*addresses) for name, addresses in (saved or {}).items()}


def all_places(folder: str) -> dict[str, MemberAddresses]:
    return places(folder) | places(folder, AUX)


def client_addresses(folder: str, group: StoreGroup = MAIN) -> dict[str, str]:
    return {name: place.client for name, place in places(folder, group).items()}


def certificates(folder: str) -> dict[str, str]:
    names = {"ca": "ca.crt", "cert": "store-client.crt", "key": "store-client.key"}
    return {name: str(Path(folder, "pki", file_name)) for name, file_name in names.items()}
