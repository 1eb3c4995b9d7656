"""The kubelet's stats and metrics endpoints.

This package measures the host and formats usage as upstream's summary and as Prometheus text. The
runtime measures containers, and `server` serves HTTP.
"""
