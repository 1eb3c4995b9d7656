"""Faults of users' pods: see docs/pod-faults.md. `catalogue` lists them for `actors.injection`."""
