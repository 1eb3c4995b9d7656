apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: pods-cut-off}
spec:
  description: Half of the pods of a Service are cut off from everything for 10 s, every 20 s.
  load: {pods: 6}
  faults:
  - action: Partition
    target: {pods: {load: true}, percent: 50}
    after: 3s
    every: 20s
    for: 10s
