"""An aggregated API server for metrics.k8s.io, like upstream's metrics-server.

It scrapes /metrics/resource from every kubelet, keeps the last two samples in memory and reports
the usage of nodes and pods between them. `kubectl top` and horizontal autoscaling use this API. The
package also registers the APIService. Kubelets take the measurements, and the autoscaler decides on
replicas.
"""

NAMESPACE, NAME = "kube-system", "metrics-server"
HOST = f"{NAME}.{NAMESPACE}.svc"
