"""Allocates CPU and memory to pods: limits, in-place resize, and reservations in Ray."""
