"""Temporary faults in a running API server that affect selected clients only.

Each fault is behaviour that kube-apiserver is allowed to show, so any resulting failure is a bug in
the client.
"""
