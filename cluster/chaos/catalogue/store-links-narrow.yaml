apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-links-narrow}
spec:
  description: Links of the store's leader carry 50 KiB/s each way.
  faults:
  - action: Network
    target: {kind: store, leader: true}
    after: 5s
    every: 8s
    for: 20s
    network: {bandwidth: 50Ki}
