"""Temporary clusters and emulated hosts for tests."""
