apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: node-cut-off}
spec:
  description: A node cannot reach the API servers for 15 s.
  load: {pods: 4}
  faults:
  - action: Partition
    target: {kind: node}
    after: 5s
    for: 15s
