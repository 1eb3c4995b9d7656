apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: cpu-busy}
spec:
  description: Twenty busy processes compete with the cluster for 30 s.
  load: {pods: 4}
  faults:
  - action: CPU
    target: {kind: store}
    after: 5s
    for: 30s
    processes: 20
