apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: scheduler-leader-cut-off}
spec:
  description: The active scheduler is cut off for 30 s; the other one takes over.
  load: {pods: 4}
  objectives: {longestPodStart: 20s}
  faults:
  - action: Partition
    target: {kind: scheduler, leader: true}
    after: 5s
    for: 30s
