"""Reads the host's resolver settings (resolv.conf(5))."""

from __future__ import annotations

from pathlib import Path

FILE = "/etc/resolv.conf"
FILES = (FILE, "/run/systemd/resolve/resolv.conf")
"""With systemd-resolved, the first file names a loopback address that pods cannot reach."""


def parse(text: str) -> tuple[list[str], list[str], list[str]]:
    """Return the name servers, search domains and options."""
    addresses: list[str] = []
    searches: list[str] = []
    options: list[str] = []
    for line in text.splitlines():
        keyword, *values = line.split() or [""]
        if keyword == "nameserver":
            addresses += values[:1]
        elif keyword == "search":
            searches = values
        elif keyword == "options":
            options += values
    return addresses, searches, options


def servers(path: str) -> list[str]:
    return parse(_read(path))[0]


def search_domains(path: str) -> list[str]:
    return [domain.rstrip(".") for domain in parse(_read(path))[1]]


def _read(path: str) -> str:
    """Return the file's text. Like the C library, treat an unreadable file as empty."""
    try:
        return Path(path).read_text(encoding="utf-8-sig", errors="replace")
    except OSError:
        return ""
