apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-server-killed}
spec:
  description: An API server is killed every 10 s.
  # Only about one watcher in five reaches the new API server early enough to detect lost history.
  load: {watchers: 32}
  faults:
  - action: Kill
    target: {kind: api-server}
    after: 5s
    every: 10s
    for: 0s
