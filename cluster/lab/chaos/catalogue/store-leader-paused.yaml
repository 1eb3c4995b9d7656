apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-leader-paused}
spec:
  description: The store's leader is repeatedly paused for 4 s.
  faults:
  - action: Pause
    target: {kind: store, leader: true}
    after: 5s
    every: 15s
    for: 4s
