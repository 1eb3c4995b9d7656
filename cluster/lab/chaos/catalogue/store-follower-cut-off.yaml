apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-follower-cut-off}
spec:
  description: A follower of the store is cut off for 8 s.
  faults:
  - action: Partition
    target: {kind: store, leader: false}
    after: 5s
    every: 20s
    for: 8s
