"""Runs real members and clients in virtual time, under faults that are derived from a seed.

This package has the simulated cluster, the nemesis, the workload and the planted bugs. The
simulated seams are in `actors.simulation`, and the checkers are in `verify`.
"""
