"""Fault injection into users' pods (see docs/guides/pod-faults.md).

`catalogue` lists the available faults for `actors.injection`.
"""
