"""Searches for a fault schedule that breaks an application: `raykube chaos explore`."""
