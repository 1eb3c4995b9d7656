"""Commands for clusters on several hosts, whether real or emulated."""
