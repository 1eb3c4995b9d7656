"""The CPU and memory of pods: limits, in-place resize, and reservations in Ray."""
