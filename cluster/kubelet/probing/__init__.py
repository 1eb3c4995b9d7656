"""Runs liveness, readiness and startup probes. Lifecycle hooks reuse the probe handlers."""
