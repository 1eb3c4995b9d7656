"""Configures, starts and stops a pod's containers, and reads their logs."""
