"""Checkers for the histories that clients observed and members applied.

Each checker is a pure function that returns a list of violations.
"""
