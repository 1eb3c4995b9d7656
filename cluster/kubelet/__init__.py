"""The kubelet, which runs the pods that are bound to its node and reports their status.

`kubelet` is the component, `pods` implements the pod lifecycle, and `runtimes` runs the containers.
Each of the other packages covers one topic. Services and DNS are implemented in `cluster.proxy` and
`cluster.dns`.
"""
