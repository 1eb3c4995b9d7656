apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: raylet-killed}
spec:
  description: The raylet of a host and all components on that host are down for 10 s.
  load: {pods: 4}
  faults:
  - action: KillRaylet
    target: {kind: node}
    after: 5s
    for: 10s
