"""Turns a container's spec into an OCI bundle. `writer` is the entry point."""
