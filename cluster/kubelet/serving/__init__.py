"""The kubelet's HTTPS server, its access control and its certificates."""
