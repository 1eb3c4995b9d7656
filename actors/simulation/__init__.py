"""A simulated clock, network and disk, for running whole clusters deterministically in one
process.

This package also provides the virtual-time event loop and the fault models. Workloads, checkers and
fault schedules are defined by the simulations that use it. Production code never imports this
package.
"""
