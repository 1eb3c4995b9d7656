"""Probes the health checks of an experiment's application."""
