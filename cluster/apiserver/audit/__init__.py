"""Audit logging according to an audit policy (audit.k8s.io/v1).

This package decides which requests are recorded and at what level, builds the events and writes
them to the backends.
"""
