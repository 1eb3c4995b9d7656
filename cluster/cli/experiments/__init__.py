"""`raykube chaos` and `raykube stress`: fault experiments and stress tests."""
