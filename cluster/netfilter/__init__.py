"""Access to the host's kernel networking, for nodes and proxies.

This package handles links, addresses, routes, nftables, iptables, IPVS and connection tracking. The
meaning of the rules is defined elsewhere.
"""
