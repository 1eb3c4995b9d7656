apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-follower-killed}
spec:
  description: A follower of the store is killed every 10 s.
  faults:
  - action: Kill
    target: {kind: store, leader: false}
    after: 5s
    every: 10s
    for: 0s
