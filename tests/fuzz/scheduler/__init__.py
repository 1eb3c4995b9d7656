"""Compares our scheduler with kube-scheduler on seeded scenarios.

`scenarios` drives a `session` through the API. `upstream` plays a seed on kube-scheduler, and
`replay` plays the same seed on our scheduler in virtual time and compares the steps.
"""
