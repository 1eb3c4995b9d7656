"""The campaigns of `scripts/chaos`, which test raykube itself under faults.

Campaigns on a running cluster are experiments of `cluster.lab.chaos`. The others start processes of
their own: store members with failing disks, API servers, kubelets, clusters with planted bugs.
Subprocesses find this package through PYTHONPATH.
"""
