"""The handle on a cluster, and clusters for tests. Users import them through `raykube`."""
