apiVersion: chaos-mesh.org/v1alpha1
kind: PodChaos
metadata: {name: web-fails, namespace: shop}
spec:
  action: pod-failure
  mode: one
  selector: {labelSelectors: {app: web}}
  duration: 5s
