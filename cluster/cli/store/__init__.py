"""`raykube store`: the members of a cluster's store, their repair, and backups."""
