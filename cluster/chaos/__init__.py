"""Experiments: faults on a running cluster, a recorded load, and a verdict.

This package holds the Experiment model, target selection, actions, the load generator with its
consistency checker, and the report. Faults inside components are in `actors.injection`.
"""
