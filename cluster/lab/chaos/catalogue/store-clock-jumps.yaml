apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-clock-jumps}
spec:
  description: The clock of the store's leader jumps an hour ahead, and back; then the leader is cut off.
  faults:
  - action: Clock
    target: {kind: store, leader: true}
    after: 5s
    every: 30s
    for: 10s
    clock: {ahead: 1h}
  - action: Partition
    target: {kind: store, leader: true}
    after: 17s
    every: 30s
    for: 8s
