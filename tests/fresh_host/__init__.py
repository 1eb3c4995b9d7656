"""Tries the README's two commands on a minimal Debian: see `scripts/fresh-host --help`."""
