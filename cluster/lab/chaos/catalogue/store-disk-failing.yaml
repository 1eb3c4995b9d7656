apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-disk-failing}
spec:
  description: The disk of the store's leader fails for 5 s.
  faults:
  - action: Disk
    target: {kind: store, leader: true}
    after: 5s
    for: 5s
    disk: {failing: true}
