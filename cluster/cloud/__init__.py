"""The cloud controller manager, which connects a cluster to its cloud provider.

`interface` defines what a provider offers, `providers` has one module per cloud, and `controllers`
work with any provider. Only `providers` contains cloud-specific code.
"""
