"""Runs `nft`, iptables and firewall commands."""

from __future__ import annotations

import asyncio
import logging
import shutil
import socket
import subprocess
from collections.abc import Collection

from cluster.netfilter import iptables, netlink
from cluster.netfilter.families import V4, Family
from cluster.netfilter.iptables import Hook
from cluster.netfilter.objects import Objects

log = logging.getLogger(__name__)

_TIMEOUT_S, _LETTERS_PER_S = 30.0, 20_000
"""The timeout grows with the size of the input, because large rule sets load slowly."""
_ERROR_MAX = 2000
"""nft repeats each rejected line, and a line can have megabytes."""
_GET_TABLE, _TABLE_NAME = 0x0A01, 1
"""See linux/netfilter/nf_tables.h."""
RESTORE = ("iptables-restore", "--noflush", "-w", "10")
"""The IPv4 restore command. It changes only the chains in its input, one table at a time, and waits
for the xtables lock.
"""


def output(*command: str, text: str = "") -> str:
    """Run a command and return its output. Raises OSError with the error message."""
    timeout_s = _TIMEOUT_S + len(text) / _LETTERS_PER_S
    try:
        done = subprocess.run(
            command, input=text, text=True, capture_output=True, timeout=timeout_s, check=False
        )
    except subprocess.TimeoutExpired as error:
        raise OSError(str(error)) from error
    if done.returncode:
        raise OSError(f"{' '.join(command)}: {done.stderr.strip()[:_ERROR_MAX]}")
    return done.stdout


def run(*command: str, text: str = "") -> str:
    """Run a command and return its error message, or "" on success."""
    try:
        output(*command, text=text)
    except OSError as error:
        return str(error)
    return ""


def has_nft() -> bool:
    return shutil.which("nft") is not None


def has_table(name: str, family: Family) -> bool:
    """Return whether an nftables table exists. Raises OSError.

    Nodes check their tables periodically, so this asks the kernel instead of starting `nft`.
    """
    header = netlink.netfilter_header(family=socket.AF_INET if family == V4 else socket.AF_INET6)
    with netlink.Socket(netlink.NETFILTER) as kernel:
        try:
            kernel.get(_GET_TABLE, header + netlink.attribute(_TABLE_NAME, f"{name}\0".encode()))
        except FileNotFoundError:
            return False
    return True


def replace_table(name: str, content: str, family: Family) -> None:
    """Create or replace an nftables table atomically. Raises OSError."""
    table = f"table {family.ip} {name}"
    output("nft", "-f", "-", text=f"{table}\ndelete {table}\n{table} {{\n{content}\n}}\n")


def delete_table(name: str, family: Family = V4) -> None:
    """Delete an nftables table, if it exists."""
    if has_nft():
        run("nft", "delete", "table", family.ip, name)


def make_chains(owner: str, every: Objects, hooks: Collection[Hook], family: Family) -> None:
    """Replace the owner's iptables chains. Raises OSError."""
    there = output(f"{family.iptables}-save")
    text = iptables.creation(there, iptables.prefix(owner), every, hooks)
    output(*restoring(family), text=text)


def delete_chains(owner: str, family: Family = V4) -> None:
    """Delete the owner's iptables chains. See `iptables.prefix`."""
    if not shutil.which(f"{family.iptables}-save"):
        return
    try:
        there = output(f"{family.iptables}-save")
    except OSError as error:
        log.info("failed to list the iptables chains of %s: %s", owner, error)
        return
    text = iptables.removal(there, iptables.prefix(owner))
    if text and (problem := run(*restoring(family), text=text)):
        log.warning("failed to delete the iptables chains of %s: %s", owner, problem)


async def change(text: str) -> None:
    """Apply an nft script atomically. Raises OSError."""
    await asyncio.to_thread(output, "nft", "-f", "-", text=text)


async def check(*command: str, text: str) -> str:
    """Run a command in a temporary network namespace, and return its error message or "".

    This lets the kernel validate rules without affecting any traffic.
    """
    return await asyncio.to_thread(run, "unshare", "--net", *command, text=text)


def restoring(family: Family) -> tuple[str, ...]:
    """Return the iptables-restore command for an IP family."""
    return (f"{family.iptables}-restore", *RESTORE[1:])


async def restore(text: str, family: Family = V4) -> None:
    """Apply iptables-restore input, atomically for each table. Raises OSError."""
    await asyncio.to_thread(output, *restoring(family), text=text)


async def saved(family: Family = V4) -> str:
    """Return the output of iptables-save. Raises OSError."""
    return await asyncio.to_thread(output, f"{family.iptables}-save")
