apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: store-disk-full}
spec:
  description: The disk of a follower of the store is full for 10 s; later all members are killed.
  faults:
  - action: Disk
    target: {kind: store, leader: false}
    after: 5s
    for: 10s
    disk: {full: true}
  - action: Kill
    target: {kind: store, percent: 100}
    after: 20s
    for: 0s
