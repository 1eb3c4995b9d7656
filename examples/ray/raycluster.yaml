# Ray by KubeRay, and raykube on it. Fill in the image: see Dockerfile.
#   kubectl apply -f examples/ray/raycluster.yaml
#   kubectl wait --for=condition=RayClusterProvisioned raycluster/raykube --timeout=30m
#   head=$(kubectl get pod -l ray.io/cluster=raykube,ray.io/node-type=head -o name)
#   kubectl exec $head -- sh -c 'flock ~/raykube-up.log cat ~/raykube-up.log'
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
          env: [{name: RAYKUBE_HOME, value: /var/lib/raykube}]
          volumeMounts: [{name: raykube, mountPath: /var/lib/raykube}]
          lifecycle:
            postStart:   # This creates the cluster, or resumes it from the workers if the head is new.
              exec:
                command:
                - bash
                - -c
                # The lock lets readers of the log wait for the command.
                # Calico drops VXLAN from pods on the default port. The DNS setting resolves the outer cluster's Services.
                - >-
                  setsid --fork flock --close ~/raykube-up.log
                  raykube up --ray-address auto --nodes auto --resume --min-hosts 3 --wait 30m
                  --overlay-port 4799 --set dns.fallthrough=true >~/raykube-up.log 2>&1 </dev/null
        volumes: [{name: raykube, emptyDir: {}}]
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
          env: [{name: RAYKUBE_HOME, value: /var/lib/raykube}]
          volumeMounts: [{name: raykube, mountPath: /var/lib/raykube}]
        # A worker's container exits when the head is lost. It restarts with the store in this volume.
        # KubeRay's autoscaler v2 sets restartPolicy to Never, so add a shared --backup-dir and --backup-every if you enable it.
        volumes: [{name: raykube, emptyDir: {}}]
