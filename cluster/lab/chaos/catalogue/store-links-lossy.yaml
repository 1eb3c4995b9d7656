apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-links-lossy}
spec:
  description: One in ten packets to and from the store's leader is lost.
  faults:
  - action: Network
    target: {kind: store, leader: true}
    after: 5s
    every: 8s  # The fault can cause an election. Each repetition targets the current leader.
    for: 7s
    network: {lossPercent: 10}
