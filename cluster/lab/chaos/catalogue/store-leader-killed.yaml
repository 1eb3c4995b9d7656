apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-leader-killed}
spec:
  description: The store's leader is killed every 10 s.
  objectives: {longestWriteOutage: 8s}
  faults:
  - action: Kill
    target: {kind: store, leader: true}
    after: 5s
    every: 10s
    for: 0s
