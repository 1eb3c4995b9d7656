"""Reads how a cluster's store is reached from the cluster's directory."""

from __future__ import annotations

import json
from pathlib import Path
from typing import NamedTuple


class Place(NamedTuple):
    """A member's addresses for its peers and for clients."""

    peer: str
    client: str


def places(folder: str) -> dict[str, Place]:
    saved = json.loads(Path(folder, "store-members").read_text(encoding="utf-8"))
    return {name: Place(*addresses) for name, addresses in saved.items()}


def client_addresses(folder: str) -> dict[str, str]:
    return {name: place.client for name, place in places(folder).items()}


def certificates(folder: str) -> dict[str, str]:
    names = {"ca": "ca.crt", "cert": "store-client.crt", "key": "store-client.key"}
    return {name: str(Path(folder, "pki", file_name)) for name, file_name in names.items()}
