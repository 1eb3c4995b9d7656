"""Sends a node's pod logs and resource metrics to a central collector.

Logs: `records` is pure, and `shipper` tracks how much of each log was sent, and reads and
sends. The log files are the only buffer, so entries that are rotated out before they are sent are
lost. Entries in flight when the node crashes may be sent twice.

Metrics: `metrics` is pure, and `metric_shipper` measures and sends. Both use `posting`.
"""
