"""Sends a node's pod logs and resource metrics to a central collector.

For logs, `records` encodes the entries, and `shipper` reads and sends them and tracks its position
in each file. The log files are the only buffer, so entries that are rotated out before they are
sent are lost. Entries in flight when the node crashes may be sent twice.

For metrics, `metrics` encodes the samples, and `metric_shipper` collects and sends them. Both
shippers use `posting`.
"""
