"""Simulated nodes: one component acts as thousands of kubelets.

This package holds the configurable pod behaviours, pod lifecycles, node accounting and heartbeats,
and the component that writes them to the API. It reuses the real kubelet's logic (`pod_worker`,
`pod_status`, `admission`) and simulates only the container runtime. It never starts a process.
"""
