apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: controller-manager-leader-killed}
spec:
  description: The active controller manager is killed every 15 s.
  load: {pods: 4}
  faults:
  - action: Kill
    target: {kind: controller-manager, leader: true}
    after: 5s
    every: 15s
    for: 0s
