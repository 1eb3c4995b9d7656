"""Adds and removes real and simulated nodes."""
