apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-leader-cut-off}
spec:
  description: The store's leader is cut off from the other members for 8 s.
  faults:
  - action: Partition
    target: {kind: store, leader: true}
    after: 5s
    every: 20s
    for: 8s
