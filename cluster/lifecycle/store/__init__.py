"""Backs up and restores a cluster's store, and replaces its members."""
