"""Records events, logs, workloads and the recovery of components during an experiment."""
