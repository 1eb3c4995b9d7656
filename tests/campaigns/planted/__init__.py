"""Bugs to plant in a real cluster, one for each experiment in the catalogue.

This package holds the bugs, the mechanism that injects them into a cluster's processes, and the
command that checks that each experiment finds its bug.
"""
