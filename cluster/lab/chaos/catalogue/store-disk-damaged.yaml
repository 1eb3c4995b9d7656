apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-disk-damaged}
spec:
  description: The disk writes of the store's leader are corrupted for 5 s.
  faults:
  - action: Disk
    target: {kind: store, leader: true}
    after: 5s
    for: 5s
    disk: {flippedBits: true}
