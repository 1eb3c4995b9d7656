apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: pod-links-bad}
spec:
  description: Packets of a Service's pods are delayed, reordered and dropped.
  load: {pods: 4}
  faults:
  - action: Network
    target: {pods: {load: true}, percent: 100}
    after: 3s
    every: 20s
    for: 15s
    network: {delay: 150ms, jitter: 30ms, lossPercent: 1, reorderPercent: 10}
