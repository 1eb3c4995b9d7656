apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: node-killed}
spec:
  description: A node's kubelet and proxy are killed every 15 s; its pods keep running.
  load: {pods: 4}
  faults:
  - action: Kill
    target: {kind: node}
    after: 5s
    every: 15s
    for: 0s
