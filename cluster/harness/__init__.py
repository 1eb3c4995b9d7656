"""The `Cluster` handle, and temporary clusters for tests. Users import them through `raykube`."""
