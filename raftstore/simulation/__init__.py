"""Runs real members and clients in virtual time, under faults that are derived from a seed.

This package has the simulated cluster, the nemesis and the workload. The simulated seams are in
`actors.simulation`, and the checkers are in `verify`.
"""
