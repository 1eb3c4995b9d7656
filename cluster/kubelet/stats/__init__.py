"""The kubelet's stats and metrics endpoints.

This package measures the host, and formats resource usage for the Summary API and as Prometheus
text. The container runtime measures containers, and `serving` handles HTTP.
"""
