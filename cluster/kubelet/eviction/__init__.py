"""Evicts pods when memory, disk or PIDs run low, and reports node pressure.

`thresholds`, `pressure`, `ranking` and `local_storage` hold the decision logic, `disk` measures
directories, and `manager` runs the eviction loop. The rules follow Kubernetes'
pkg/kubelet/eviction.
"""
