apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-killed}
spec:
  description: All members of the store are killed at once, twice.
  faults:
  - action: Kill
    target: {kind: store, percent: 100}
    after: 5s
    every: 25s
    for: 0s
