apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-links-slow}
spec:
  description: The links of the store's leader get up to three overlapping delays of 50 to 100 ms in each direction.
  faults:
  - action: Network
    target: {kind: store, leader: true}
    after: 5s
    every: 8s
    for: 20s
    network: {delay: 50ms, jitter: 50ms}
