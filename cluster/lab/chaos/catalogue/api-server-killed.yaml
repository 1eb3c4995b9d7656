apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-server-killed}
spec:
  description: An API server is killed every 10 s.
  load: {watchers: 8}
  faults:
  - action: Kill
    target: {kind: api-server}
    after: 5s
    every: 10s
    for: 0s
