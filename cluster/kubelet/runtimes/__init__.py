"""Container runtimes, which run a container from its spec.

Each runtime implements the interface in `base`. `helpers` holds the small programs that run outside
the kubelet's process. Nothing here knows about the API server, restart policies or probes.

With containerd, CRI-O and Docker, the daemon holds the state. Labels name the node's directory, so
nodes can share a daemon, and containers are found after a lost response or by `raykube down`, which
reads `container-manager.json`. The kubelet follows events and lists containers every 5 s, or every
0.25 s without events. It copies Docker's logs into CRI's format before it reports an exit. The
proxy implements `hostPort`, because CRI's mappings would conflict between the nodes of one host.
"""
