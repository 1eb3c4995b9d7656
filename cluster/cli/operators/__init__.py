"""`raykube test operator` and `raykube envtest`: commands for testing operators."""
