apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-links-narrow}
spec:
  description: The links of the store's leader are limited to 50 KiB/s in each direction.
  faults:
  - action: Network
    target: {kind: store, leader: true}
    after: 5s
    every: 8s
    for: 20s
    network: {bandwidth: 50Ki}
