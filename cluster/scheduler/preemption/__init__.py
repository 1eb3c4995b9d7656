"""Preemption: chooses a node and the victims to evict for a higher-priority pod.

This package performs no I/O.
"""
