"""Runs generated pods on raykube and on upstream's kubelet with containerd, and compares them.

`pods` generates the cases, `session` runs them on one of the `clusters`, `facts` normalizes the
observations, and `privileges` lists the differences that a mode without root cannot avoid.
"""
