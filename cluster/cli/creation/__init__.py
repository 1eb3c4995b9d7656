"""`raykube up`: its options and files, and the checks before a cluster is created."""
