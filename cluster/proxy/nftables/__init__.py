"""Generates the proxy's nftables rules as text, which `cluster.proxy.modes.nftables` applies.

`table` generates the base table of a node, and `services` the objects of each Service.
"""
