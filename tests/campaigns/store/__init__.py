"""Fault campaigns against real store processes: power failures, kills, pauses and partitions.

This package holds member processes with faulty seams, workloads that record their history, and the
campaigns with their checks. Virtual-time tests are in `raftstore.simulation`. Production code never
imports this package.
"""
