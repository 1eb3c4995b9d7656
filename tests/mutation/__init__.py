"""Mutation testing of the code that can lose data or give a verdict: see `scripts/mutate`."""
