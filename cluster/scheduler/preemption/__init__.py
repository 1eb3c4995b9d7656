"""Preemption: chooses a node and the victims to evict for a higher-priority pod. Pure."""
