"""Parses a pod's scheduling requirements into plain values, independently of any node."""
