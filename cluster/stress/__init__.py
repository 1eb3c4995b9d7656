"""Keeps the actor specs of older releases resolvable. The code is in `cluster.lab.stress`."""
