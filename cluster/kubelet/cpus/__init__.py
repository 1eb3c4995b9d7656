"""Exclusive CPUs for containers, like upstream's CPU manager with the static policy.

`allocation` chooses the CPUs, and `manager` tracks the assignments.
"""
