apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: node-out-of-pids}
spec:
  description: The pods of all nodes cannot start processes or threads for 15 s.
  load: {pods: 4}
  faults:
  - action: PIDs
    target: {kind: node, percent: 100}
    after: 5s
    for: 15s
