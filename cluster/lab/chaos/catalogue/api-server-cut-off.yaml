apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-server-cut-off}
spec:
  description: An API server cannot reach the store for 8 s.
  faults:
  - action: Partition
    target: {kind: api-server}
    after: 5s
    every: 20s
    for: 8s
    oneWay: true
