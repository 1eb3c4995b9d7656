"""`raykube nodes`: adds, changes and removes real and simulated nodes."""
