"""Authentication, with one module per method, and impersonation. Authorization is in `authz`."""
