"""The four seams in virtual time, for running whole clusters in one process from a seed.

This package has the virtual event loop, and the clock, network and disk with their fault models.
Workloads, checkers and the choice of faults belong to its users. Production code never imports this
package.
"""
