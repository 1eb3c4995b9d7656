"""One plugin per kind of volume. See `volumes.plugin.Plugin`."""
