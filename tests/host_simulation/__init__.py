"""Runs the supervisor, the Ray provider and reservations on a simulated Ray, in virtual time."""
