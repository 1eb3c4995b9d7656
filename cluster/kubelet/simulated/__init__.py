"""Simulated nodes: one component acts as thousands of kubelets.

This package holds the configurable pod behaviours, pod lifecycles, node accounting and heartbeats,
and the component that writes them to the API. It reuses the real kubelet's logic (`pod_worker`,
`pod_status`, `admission`) and simulates only the container runtime. It never starts a process.

A fleet finds its Nodes by the label `raykube.dev/fleet`, and derives random delays from a hash, so
it needs neither coordination nor stored state. With more than 200 nodes, it renews their Leases in
200 groups per interval. The metrics server scrapes a whole fleet in one request, and less often as
the fleet grows.
"""
