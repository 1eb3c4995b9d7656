"""Chaos experiments, which inject faults into a running cluster under load and give a verdict.

This package holds the Experiment model, target selection, actions, the load generator with its
consistency checker, and the report. The faults that run inside components are in
`actors.injection`.
"""
