"""Deterministic simulation of real controllers, schedulers and API servers in virtual time.

This package holds the simulated environment that a seed generates: hosts, store, kubelets, users
and faults. The invariants of every revision are in `cluster.lab.verify`. Real clusters
run no code from this package.
"""
