"""Differential fuzzer: sends the same generated requests to raykube and to a kube-apiserver.

`shapes` and `values` generate objects, `scenarios` turns them into requests, `comparison` finds
the differences between two responses, `known` explains the documented differences, and `runner`
does the I/O. Start it with `scripts/fuzz differential --peer KUBECONFIG`.
"""
