"""Container runtimes, which run a container from its spec.

Each runtime implements the interface in `base`. `helpers` holds the small programs that run outside
the kubelet's process. Nothing here knows about the API server, restart policies or probes.
"""
