"""Reads and writes a cluster's directory: its spec, keys, hosts and client files."""
