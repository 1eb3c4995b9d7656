"""Cluster DNS, following the Kubernetes DNS-based service discovery specification.

This package holds the zone (pure) and the server. Search domains are handled by clients, through
the resolv.conf that the kubelet writes.
"""
