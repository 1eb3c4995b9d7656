"""Decides which images a node pulls, shares and removes, and with which credentials."""
