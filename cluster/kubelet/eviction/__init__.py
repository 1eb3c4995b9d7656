"""Evicts pods when memory, disk or PIDs run low, and reports node pressure.

`thresholds`, `pressure`, `ranking` and `local_storage` are pure. `disk` measures directories, and
`manager` combines them. The rules are those of upstream's pkg/kubelet/eviction.
"""
