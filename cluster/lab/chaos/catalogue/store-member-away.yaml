apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-member-away}
spec:
  description: A member of the store is down for 20 s.
  objectives: {longestWriteOutage: 15s}
  faults:
  - action: Kill
    target: {kind: store, leader: false}
    after: 5s
    for: 20s
