"""The handle on a running cluster. Users import it through `raykube`."""
