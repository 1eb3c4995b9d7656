"""Warnings about ambiguous IP addresses and CIDRs."""

from __future__ import annotations

import ipaddress

from cluster.machinery.warnings.found import WarningList


def address(value: str, path: str, found: WarningList) -> None:
    """Warn about an IPv6 address that is not in canonical form."""
    if ":" not in value:
        return
    try:
        parsed = ipaddress.IPv6Address(value)
    except ValueError:  # some fields are not validated as addresses
        return
    if str(parsed) != value:
        text = f'IPv6 address "{value}" should be in RFC 5952 canonical format ("{parsed}")'
        found.add(path, text)


def network(value: str, path: str, found: WarningList) -> None:
    """Warn about a CIDR with host bits."""
    try:
        whole = ipaddress.ip_interface(value.strip())
    except ValueError:
        return
    if whole.ip != whole.network.network_address:
        single = f"{whole.ip}/{whole.ip.max_prefixlen}"
        text = f'CIDR value "{value}" is ambiguous in this context (should be "{whole.network}" or '
        found.add(path, f'{text}"{single}"?)')
    elif whole.version == 6 and str(whole.network) != value:
        text = f'IPv6 CIDR value "{value}" should be in RFC 5952 canonical format ("'
        found.add(path, f'{text}{whole.network}")')
