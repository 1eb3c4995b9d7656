# Ray by KubeRay, and raykube on it. Fill in the image: see Dockerfile.
#   kubectl apply -f examples/ray/raycluster.yaml
#   head=$(kubectl get pod -l ray.io/cluster=raykube,ray.io/node-type=head -o name)
#   kubectl exec $head -- raykube up --ray-address auto --nodes auto
#   kubectl exec $head -- raykube kubeconfig > kubeconfig
#   kubectl port-forward $head 6443 &
#   kubectl --kubeconfig=kubeconfig --server=https://localhost:6443 get nodes
apiVersion: ray.io/v1
kind: RayCluster
metadata: {name: raykube}
spec:
  rayVersion: 2.60.1
  headGroupSpec:
    rayStartParams: {}
    template:
      spec:
        containers:
        - name: ray-head
          image: REGISTRY/raykube
          securityContext: {privileged: true, runAsUser: 0}   # optional: see docs/guides/without-root.md
          resources: {requests: {cpu: "2", memory: 4Gi}, limits: {cpu: "2", memory: 4Gi}}
  workerGroupSpecs:
  - groupName: workers
    replicas: 2
    minReplicas: 2
    maxReplicas: 10
    rayStartParams: {}
    template:
      spec:
        containers:
        - name: ray-worker
          image: REGISTRY/raykube
          securityContext: {privileged: true, runAsUser: 0}
          resources: {requests: {cpu: "2", memory: 4Gi}, limits: {cpu: "2", memory: 4Gi}}
