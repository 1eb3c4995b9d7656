"""Selects the targets of faults, injects the faults, and observes their effects."""
