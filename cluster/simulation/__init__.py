"""Deterministic simulation of real controllers, schedulers and API servers in virtual time.

This package holds the world that a seed generates (hosts, store, kubelets, users, faults) and the
invariants that must hold at every revision (`checks`). Code that a real cluster runs belongs
elsewhere.
"""
