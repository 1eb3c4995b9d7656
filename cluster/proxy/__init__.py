"""kube-proxy, which forwards traffic for Service addresses to ready endpoints.

This package computes the forwarding rules and programs them on a node. The EndpointSlice controller
selects the endpoints, and `cluster.dns` resolves names.
"""
