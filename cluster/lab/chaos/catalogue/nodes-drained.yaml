apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: nodes-drained}
spec:
  description: A node is drained every 20 s and uncordoned after 10 s.
  load: {pods: 4}
  faults:
  - action: Drain
    target: {kind: node}
    every: 20s
    for: 10s
