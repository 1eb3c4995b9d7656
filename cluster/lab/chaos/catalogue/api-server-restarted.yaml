apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-server-restarted}
spec:
  description: An API server is restarted gracefully every 15 s.
  load: {watchers: 8}
  faults:
  - action: Restart
    target: {kind: api-server}
    after: 5s
    every: 15s
    for: 0s
