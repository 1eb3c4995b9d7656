apiVersion: chaos.raykube.dev/v1alpha1
kind: Experiment
metadata: {name: api-watches-held}
spec:
  description: The scheduler's watch events are repeatedly withheld for 10 s.
  load: {pods: 4}
  faults:
  - action: API
    target: {kind: api-server, percent: 100}
    after: 5s
    every: 20s
    for: 10s
    api:
      effect: HoldWatches
      requests: {user: "system:kube-scheduler"}
