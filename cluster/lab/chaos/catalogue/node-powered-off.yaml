apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: node-powered-off}
spec:
  description: A node and its pods lose power for 20 s.
  load: {pods: 4}
  faults:
  - action: PowerOff
    target: {kind: node}
    after: 5s
    for: 20s
