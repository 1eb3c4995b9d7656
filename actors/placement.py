"""Identifies the hosts of a Ray cluster, and assigns actors to them. This module does no I/O."""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field

ZONE = "ray.io/availability-zone"


@dataclass(frozen=True)
class Machine:
    """A host of the Ray cluster.

    `host` is the value of its Ray label `host`, or "". The label identifies the host after its
    address has changed.
    """

    address: str
    host: str
    node_id: str
    resources: Mapping[str, float]
    labels: Mapping[str, str] = field(default_factory=dict)
    away: bool = False
    """Whether the host belongs to the raykube cluster but is currently not in the Ray cluster."""

    @property
    def pin(self) -> str:
        """Return a selector for this host that stays valid when Ray restarts with a new node ID."""
        if self.address:
            return f"address={self.address}"
        return f"host={self.host}" if self.host else f"ray.io/node-id={self.node_id}"

    @property
    def is_head(self) -> bool:
        return "node:__internal_head__" in self.resources

    @property
    def is_spot(self) -> bool:
        return has_spot_label(self.labels)

    @property
    def zone(self) -> str:
        return self.labels.get(ZONE, "")

    @classmethod
    def pinned(cls, pin: str) -> Machine:
        """Build a Machine from a host selector, setting only the field that the selector
        specifies.
        """
        key, _, value = pin.partition("=")
        known = {"address": "", "host": "", "ray.io/node-id": ""} | {key: value}
        return cls(known["address"], known["host"], known["ray.io/node-id"], {})


def pinned_host(pin: str) -> str:
    """Return the address, label or node ID in a `Machine.pin`, or "" for an empty pin."""
    return pin.partition("=")[2]


def same(one: Machine, other: Machine) -> bool:
    """Return whether two Machines are the same host.

    Labels and addresses are compared too, because a host gets a new node ID each time it joins.
    """
    if one.host and other.host:
        return one.host == other.host
    return one.node_id == other.node_id or (one.address != "" and one.address == other.address)


def find(known: Machine, live: Iterable[Machine]) -> Machine | None:
    return next((machine for machine in live if same(known, machine)), None)


def spread(count: int, machines: Sequence[Machine]) -> list[Machine]:
    """Assign `count` actors to hosts, evenly and in a stable order."""
    if not machines:
        raise ValueError("there is no host to place an actor on")
    ordered = sorted(machines, key=lambda machine: (machine.host, machine.address))
    return [ordered[index % len(ordered)] for index in range(count)]


def has_spot_label(labels: Mapping[str, str]) -> bool:
    """Return whether the labels of a Ray host, or of its Node, show that it can be preempted."""
    return labels.get("ray.io/market-type", "").lower() in ("spot", "preemptible")
