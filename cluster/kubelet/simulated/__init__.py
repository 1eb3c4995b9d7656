"""Simulated nodes: thousands of kubelets in one component, with pod behaviour given as data.

This package holds pod behaviours and lifecycles, node accounting and heartbeats, and the component
that writes them to the API. It uses the real kubelet's decisions (`pod_worker`, `pod_status`,
`admission`) and simulates only the runtime. It never starts a process.
"""
