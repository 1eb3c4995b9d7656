"""The userspace mode. It needs no privileges, but backends do not see client addresses."""

from __future__ import annotations

from actors.seams import Seams
from cluster.netfilter.held_addresses import HeldAddresses
from cluster.proxy.modes import Settings
from cluster.proxy.translated.proxier import TranslatedProxy
from cluster.proxy.userspace import UserspaceProxy
from cluster.translation.node_network import NodeNetwork

IN_KERNEL = False


def why_not() -> str:
    return ""


def create(seams: Seams, settings: Settings) -> UserspaceProxy | TranslatedProxy:
    if isinstance(seams.network, NodeNetwork):
        return TranslatedProxy(seams, seams.network, settings.connections_max)
    held = HeldAddresses(settings.pods) if settings.pods else None
    return UserspaceProxy(seams, connections_max=settings.connections_max, held=held)
