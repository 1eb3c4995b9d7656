"""Authorization: the authorizers, the default roles, and privilege escalation checks."""
