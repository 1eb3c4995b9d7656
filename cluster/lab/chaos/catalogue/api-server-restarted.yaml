apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-server-restarted}
spec:
  description: An API server is restarted gracefully every 15 s.
  # Only about one watcher in five reaches the new API server early enough to detect lost history.
  load: {watchers: 32}
  faults:
  - action: Restart
    target: {kind: api-server}
    after: 5s
    every: 15s
    for: 0s
