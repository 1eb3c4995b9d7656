apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: controller-manager-leader-paused}
spec:
  description: The active controller manager is paused for 10 s and loses its leadership.
  load: {pods: 4}
  faults:
  - action: Pause
    target: {kind: controller-manager, leader: true}
    after: 5s
    for: 10s
