"""Pod networking for nodes that run as root: one network namespace per pod.

This package manages the namespaces, links, addresses and routes of a node and its pods.
`kubelet.sandbox` allocates pod addresses, and `cluster.proxy` handles Service traffic.

A node records its changes in `network.json` first, and reverts all of them except IP forwarding. A
namespace is bind-mounted only when it is complete, so a killed kubelet leaves nothing half
configured. A local route for the Service range lets the proxy and DNS bind Service addresses.

A pod's IPv4 and IPv6 addresses have the same offset. A node has 256 of each, because hairpin rules
list them all. Neighbour entries are static, because a host responds to IPv6 solicitations only on
the interface that has the address. The overlay computes MAC addresses from the Nodes' addresses.
"""
