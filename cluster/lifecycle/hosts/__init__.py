"""Checks, selects, replaces and cleans up the hosts of a cluster."""
