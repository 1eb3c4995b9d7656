"""The workload controllers, one for each kind. Their decision logic is in separate modules."""
