"""Runs an experiment's workloads: concurrent clients in pods, whose history is checked."""
