"""Runs the Python functions of checks and steps, in a child process or in the calling program."""
