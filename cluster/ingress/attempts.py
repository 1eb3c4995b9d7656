"""Describes an HAProxy configuration to try, and derives a fallback if it is rejected.

This module performs no I/O.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, replace

from cluster.ingress import configuration, passwords
from cluster.ingress.plan import Plan, inner_ports
from cluster.ingress.registration import INGRESS
from cluster.ingress.routes import Entry, ServicePort
from cluster.ingress.servers import Places
from cluster.machinery import ip_families


@dataclass(frozen=True)
class Attempt:
    """An HAProxy configuration to try loading.

    `inner` maps each entry point to the port on this node that its Service targets. `sockets` holds
    the listening addresses of each entry point. `refused` holds the addresses that were omitted
    because HAProxy could not bind them.
    """

    plan: Plan
    inner: Mapping[Entry, int]
    sockets: Mapping[Entry, tuple[str, ...]]
    as_nobody: bool
    refused: tuple[str, ...] = ()

    @classmethod
    def of(
        cls, plan: Plan, address: str, known: Mapping[Entry, int], *, at_node: bool, as_nobody: bool
    ) -> Attempt:
        """Build the first configuration to try for a plan.

        `address` is the node's address, or one per IP family ("A,B"). `known` holds the target
        ports that are already assigned. If `at_node` is set, HAProxy also listens directly on the
        Ingress ports.
        """
        inner, sockets = inner_ports(plan.open, known), {}
        for entry, port in inner.items():
            ports = (port, entry.port) if at_node and entry.front == INGRESS else (port,)
            own = ip_families.each(address)
            sockets[entry] = tuple(f"{each}:{port}" for each in own for port in ports)
        return cls(plan, inner, sockets, as_nobody)

    def answered(self, address: str) -> dict[Entry, int]:
        """Return the target port of each frontend on which HAProxy listens at this node address."""
        return {
            entry: port
            for entry, port in self.inner.items()
            if f"{address}:{port}" in self.sockets.get(entry, ())
        }

    def without(self, error: str) -> Attempt | None:
        """Return a copy of this configuration without the addresses that HAProxy failed to bind.

        The addresses are taken from the `error` message. Returns None if it mentions none of them.
        """
        taken = {each for found in self.sockets.values() for each in found if f"[{each}]" in error}
        if not taken:
            return None
        left = {
            entry: tuple(each for each in sockets if each not in taken)
            for entry, sockets in self.sockets.items()
        }
        return replace(self, sockets=left, refused=(*self.refused, *sorted(taken)))

    def text(self, places: Mapping[ServicePort, Places]) -> str:
        return configuration.text(self.plan, self.sockets, places, as_nobody=self.as_nobody)

    def files(self) -> dict[str, bytes]:
        """Return the certificate files and lists that the HAProxy configuration refers to."""
        certificates = self.plan.certificates
        files = {configuration.file_of(each.secret): each.pem for each in certificates}
        for entry in {each.entry for each in certificates}:
            listed = configuration.certificate_list(certificates, entry)
            files[configuration.list_of(entry)] = listed.encode()
        return files | {passwords.SCRIPT_FILE: passwords.SCRIPT.encode()}
