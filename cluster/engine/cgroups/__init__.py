"""Creates, limits and reads cgroups, of version 1 or 2."""
