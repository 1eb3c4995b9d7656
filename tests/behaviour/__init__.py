"""Keeps pytest from importing the test directory `cluster` in place of raykube's package."""
