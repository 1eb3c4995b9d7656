"""HostWarnings: warns about valid objects that need a feature which the cluster's hosts lack.

Kubelets report their facts (`machinery.host_features`), and `nodes` groups the nodes by them. The
checks in `pods`, `sysctls`, `networking` and `storage` are pure functions of a spec and those
facts. `plugin` selects the checks for a request. No request is ever rejected.

To add a warning, add its fact to `HostFeatures`, report the fact in `kubelet.host.feature_probe`,
and list the check in `pods.CHECKS`.
"""
