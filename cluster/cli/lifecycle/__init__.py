"""Commands that start, stop, restart, upgrade and delete an existing cluster."""
