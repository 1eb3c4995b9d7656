apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-follower-without-leader}
spec:
  description: A follower of the store cannot reach the leader for 8 s, but it reaches everyone else.
  faults:
  - action: Partition
    target: {kind: store, leader: false}
    to: {kind: store, leader: true}
    after: 5s
    every: 20s
    for: 8s
