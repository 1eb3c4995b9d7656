apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: scheduler-leader-killed}
spec:
  description: The active scheduler is killed every 15 s.
  load: {pods: 4}
  faults:
  - action: Kill
    target: {kind: scheduler, leader: true}
    after: 5s
    every: 15s
    for: 0s
