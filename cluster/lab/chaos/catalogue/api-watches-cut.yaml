apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-watches-cut}
spec:
  description: All watches are closed every 10 s.
  load: {pods: 4}
  faults:
  - action: API
    target: {kind: api-server, percent: 100}
    after: 5s
    every: 10s
    for: 1s
    api:
      effect: CutWatches
