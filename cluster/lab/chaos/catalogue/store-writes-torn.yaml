apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-writes-torn}
spec:
  description: All members of the store crash in the middle of a write every 20 s.
  faults:
  - action: Disk
    target: {kind: store, percent: 100}
    after: 5s
    every: 20s
    for: 5s
    disk: {torn: true}
