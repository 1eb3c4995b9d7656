"""Faults that a running component can be given, each for a limited time."""

REPLY_S = 0.5
"""A fault that stops or ends a process waits this long, so that the process can answer first."""
