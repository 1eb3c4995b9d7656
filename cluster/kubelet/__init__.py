"""The kubelet. It runs the pods that are bound to its node and reports their status.

This package holds the pod lifecycle (pure: `pod_worker`, `pod_status`), probes, volumes,
environment, logs, the HTTPS server and node registration. `runtimes` runs the containers. Services
and DNS are in `cluster.proxy` and `cluster.dns`.
"""
