"""Fault campaigns against several API servers on one store, under a recorded load.

This package holds the server processes, the recording clients, the campaigns and the pure checker.
Production code never imports it.
"""
