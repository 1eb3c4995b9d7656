apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-disk-slow}
spec:
  description: Every fsync of the store's leader takes 100 ms longer.
  faults:
  - action: Disk
    target: {kind: store, leader: true}
    after: 5s
    for: 20s
    disk: {delay: 100ms}
