apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: ray-head-killed}
spec:
  description: Ray's head is down for 20 s.
  load: {pods: 4}
  faults:
  - action: KillRayHead
    after: 5s
    for: 20s
