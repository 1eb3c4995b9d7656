"""Low-level access to the host's kernel networking, for kubelets and proxies.

This package handles links, addresses, routes, nftables, iptables, IPVS and connection tracking. Its
callers decide which rules to install.
"""
