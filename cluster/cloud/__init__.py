"""The cloud controller manager, which connects a cluster to its cloud provider.

`interface` defines the provider API, `providers` has one module per cloud, and `controllers` holds
the controllers that work with any provider. Only `providers` contains cloud-specific code.
"""
