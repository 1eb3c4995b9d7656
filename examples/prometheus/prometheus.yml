# Scrapes a whole cluster: for a Prometheus that runs in a pod with the service account of
# reader.yaml. One that runs outside needs `api_server`, `tls_config` and `authorization` in each
# entry of `kubernetes_sd_configs`, too, and a token: `kubectl create token prometheus`.
global:
  scrape_interval: 15s

scrape_configs:
  # Nodes: the kubelet itself, containers, and what the metrics server reads.
  - job_name: nodes
    scheme: https
    tls_config: &ca
      ca_file: /var/run/secrets/kubernetes.io/serviceaccount/ca.crt
    authorization: &token
      credentials_file: /var/run/secrets/kubernetes.io/serviceaccount/token
    kubernetes_sd_configs:
      - role: node
    relabel_configs: &labels
      - action: labelmap
        regex: __meta_kubernetes_node_label_(.+)
      # Simulated nodes have no kubelet of their own to be asked.
      - source_labels: [__meta_kubernetes_node_label_raykube_dev_fleet]
        action: drop
        regex: .+
  - job_name: containers
    metrics_path: /metrics/cadvisor
    scheme: https
    tls_config: *ca
    authorization: *token
    kubernetes_sd_configs:
      - role: node
    relabel_configs: *labels
  - job_name: resources
    metrics_path: /metrics/resource
    scheme: https
    tls_config: *ca
    authorization: *token
    kubernetes_sd_configs:
      - role: node
    relabel_configs: *labels

  - job_name: api-servers
    scheme: https
    tls_config: *ca
    authorization: *token
    kubernetes_sd_configs:
      - role: endpoints
    relabel_configs:
      - source_labels:
          - __meta_kubernetes_namespace
          - __meta_kubernetes_service_name
          - __meta_kubernetes_endpoint_port_name
        action: keep
        regex: default;kubernetes;https

  # Schedulers and controller managers.
  - job_name: control-plane
    scheme: https
    tls_config: *ca
    authorization: *token
    kubernetes_sd_configs:
      - role: endpoints
    relabel_configs:
      - source_labels: [__meta_kubernetes_namespace, __meta_kubernetes_service_name]
        action: keep
        regex: kube-system;raykube-(scheduler|controller-manager)
      - source_labels: [__meta_kubernetes_service_label_app_kubernetes_io_name]
        target_label: job

  # Pods with the annotation prometheus.io/scrape: "true", at each port that they name.
  - job_name: pods
    kubernetes_sd_configs:
      - role: pod
    relabel_configs:
      - source_labels: [__meta_kubernetes_pod_annotation_prometheus_io_scrape]
        action: keep
        regex: "true"
      - source_labels: [__meta_kubernetes_namespace]
        target_label: namespace
      - source_labels: [__meta_kubernetes_pod_name]
        target_label: pod
