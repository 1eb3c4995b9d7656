"""Selects a node's container runtime: `cluster.engine`, or a daemon through `cri` or `docker`.

All three implement `cluster.engine.interface`.

With containerd, CRI-O and Docker, the daemon holds the state. Labels name the node's directory, so
nodes can share a daemon, and containers are found after a lost response or by `raykube down`, which
reads `container-manager.json`. The kubelet follows events and lists containers every 5 s, or every
0.25 s without events. It copies Docker's logs into CRI's format before it reports an exit. The
proxy implements `hostPort`, because CRI's mappings would conflict between the nodes of one host.
"""
