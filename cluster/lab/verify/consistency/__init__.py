"""Checkers for the histories of an application's clients, one module per kind of workload."""
