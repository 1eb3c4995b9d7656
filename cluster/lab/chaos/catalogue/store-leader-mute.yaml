apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-leader-mute}
spec:
  description: The store's leader cannot reach the others, but they can reach it.
  faults:
  - action: Partition
    target: {kind: store, leader: true}
    after: 5s
    every: 20s
    for: 8s
    oneWay: true
