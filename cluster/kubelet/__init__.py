"""The kubelet. It runs the pods that are bound to its node and reports their status.

`kubelet` is the component, `pods` has the pod lifecycle, and `runtimes` runs the containers. Each
other package has one topic. Services and DNS are in `cluster.proxy` and `cluster.dns`.
"""
