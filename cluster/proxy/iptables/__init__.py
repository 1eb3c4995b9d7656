"""Generates the proxy's iptables rules as text, which `cluster.proxy.modes.iptables` applies.

`chains` generates the base rules of a node, and `services` the rules of each Service.
"""
