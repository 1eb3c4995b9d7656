"""Generates load on the control plane during an experiment, and checks the responses."""
