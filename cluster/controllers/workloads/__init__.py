"""The workload controllers, one per kind, each with its pure decision logic next to it."""
