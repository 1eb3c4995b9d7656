"""Kills a kubelet repeatedly while it runs pods: no pod may restart and nothing may leak.

`process` runs a kubelet as its own process, `held` lists the host resources that a node holds, and
`campaign` performs the kills. `python -m campaigns.kubelets DIRECTORY` adds such a node to a
running cluster.
"""
