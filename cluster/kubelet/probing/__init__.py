"""Liveness, readiness and startup probes, and the actions that they share with hooks."""
