apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: memory-used}
spec:
  description: A process on the cluster's host uses 1 GiB for 20 s.
  load: {pods: 4}
  faults:
  - action: Memory
    target: {kind: store}
    after: 5s
    for: 20s
    memory: 1Gi
